package observe

import (
	"fmt"
	"strings"
	"testing"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/resource"
)

// Kubernetes counts no disrupted Pod against a Job's retries. A Job that keeps exhausting its node must still fail, but
// a Job whose nodes keep shutting down must not.
func TestOnlyNodePressureUsesUpRetries(t *testing.T) {
	for name, c := range map[string]struct {
		reason     string
		attempts   int
		wantFailed bool
	}{
		"node pressure at every attempt":  {reason: "Evicted", attempts: resource.JobRetries + 1, wantFailed: true},
		"node pressure with a retry left": {reason: "Evicted", attempts: resource.JobRetries},
		"node shutdowns":                  {reason: "Terminated", attempts: resource.JobRetries + 1},
	} {
		t.Run(name, func(t *testing.T) {
			owner := &api.RaftBackup{ObjectMeta: metav1.ObjectMeta{Namespace: "n", UID: "uid-backup"}}
			job := &batchv1.Job{ObjectMeta: metav1.ObjectMeta{Namespace: "n", Name: "job", UID: "uid-job"}}
			job.OwnerReferences = []metav1.OwnerReference{resource.Controller(owner, api.KindBackup)}
			server := fake.NewClientBuilder().WithObjects(job)
			for n := range c.attempts {
				p := podWith(fmt.Sprint("job-", n), func(s *corev1.PodStatus) {
					s.Phase = corev1.PodFailed
					s.Reason = c.reason
				})
				p.Labels = map[string]string{batchv1.ControllerUidLabel: "uid-job"}
				server.WithObjects(&p)
			}

			seen, err := Job(t.Context(), server.Build(), owner, "job")
			if err != nil {
				t.Fatal(err)
			}
			if seen.Failed != c.wantFailed {
				t.Errorf("Failed = %t, want %t", seen.Failed, c.wantFailed)
			}
			if !strings.Contains(seen.Problem, c.reason) {
				t.Errorf("Problem = %q, want it to contain %q", seen.Problem, c.reason)
			}
		})
	}
}
