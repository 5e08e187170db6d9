package observe

import (
	"testing"

	corev1 "k8s.io/api/core/v1"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/resource"
)

// TestMemberBesideASidecar checks that a container that admission has added before the member's is not mistaken for it.
func TestMemberBesideASidecar(t *testing.T) {
	c := &api.RaftCluster{}
	c.Name = "demo"
	spec := resource.StatefulSet(c, resource.Defaults{Image: "raftsman:1.5.0"}, resource.Sizes{}).Spec.Template.Spec
	spec.Containers = append([]corev1.Container{{Name: "proxy", Image: "proxy:1.22.0"}}, spec.Containers...)

	p := podWith("demo-0", func(s *corev1.PodStatus) {
		s.ContainerStatuses = []corev1.ContainerStatus{
			{Name: "proxy", State: corev1.ContainerState{Running: &corev1.ContainerStateRunning{}}},
			{Name: "member", State: corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{}}},
		}
	})

	p.Spec = spec
	if seen := (&Observation{Cluster: c}).pod(t.Context(), &p); seen.Version != "1.5.0" || seen.Running {
		t.Errorf("version %s, running %v; want 1.5.0 of a member that has ended", seen.Version, seen.Running)
	}
}
