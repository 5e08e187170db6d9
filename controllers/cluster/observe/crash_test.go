package observe

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	api "raftsman.dev/api/v1beta1"
)

func TestCrashedAtIgnoresRebootsAndSidecars(t *testing.T) {
	at := time.Unix(1000, 0)
	for _, test := range []struct {
		container, reason string
		want              time.Time
	}{
		{api.MemberContainer, "OOMKilled", at},
		{api.MemberContainer, "Completed", at},
		{api.MemberContainer, "Unknown", time.Time{}}, // the node has rebooted
		{"sidecar", "Error", time.Time{}},
	} {
		ended := &corev1.ContainerStateTerminated{Reason: test.reason, FinishedAt: metav1.NewTime(at)}
		var pod corev1.Pod
		pod.Status.ContainerStatuses = []corev1.ContainerStatus{{
			Name:                 test.container,
			LastTerminationState: corev1.ContainerState{Terminated: ended},
		}}

		if got := crashedAt(&pod); !got.Equal(test.want) {
			t.Errorf("%s ended with %s: crashedAt = %v, want %v", test.container, test.reason, got, test.want)
		}
	}
}
