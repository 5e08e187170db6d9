package observe

import (
	"testing"

	corev1 "k8s.io/api/core/v1"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// A backup that has found the archive damaged exits with 2, but it is stored. A panic has the same exit code.
func TestBackupWithADamagedArchiveHasSucceeded(t *testing.T) {
	for message, want := range map[string]bool{
		`{"location": "s3://one/a.db", "archiveProblem": "a delta is damaged"}`: true,
		"panic: a bug": false,
	} {
		end := &corev1.ContainerStateTerminated{ExitCode: 2, Message: message}
		pod := &corev1.Pod{}
		pod.Status.ContainerStatuses = []corev1.ContainerStatus{
			{Name: api.JobContainer, State: corev1.ContainerState{Terminated: end}},
		}

		var seen model.Job
		readAttempt(pod, &seen)
		if seen.Succeeded != want {
			t.Errorf("message %q: Succeeded = %t, want %t", message, seen.Succeeded, want)
		}
	}
}
