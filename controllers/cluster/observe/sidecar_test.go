package observe

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/resource"
)

// A container that admission has inserted before the member's container is not mistaken for the member.
func TestSidecarIsNotMistakenForMember(t *testing.T) {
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
	seen := (&Observation{Cluster: c}).pod(t.Context(), &p)
	if seen.Version != "1.5.0" {
		t.Errorf("Version = %s, want the member's version 1.5.0", seen.Version)
	}
	if seen.Running {
		t.Error("Running = true, want false because only the sidecar is running")
	}
}

// The reason for a Pod that is not ready mentions the added container that is failing. The test covers the states that
// such a container passes through, both as a sidecar of a running member and as an init container.
func TestFailingAddedContainersAreReported(t *testing.T) {
	running := corev1.ContainerState{Running: &corev1.ContainerStateRunning{}}
	crashed := corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{ExitCode: 1}}
	waiting := func(reason string) corev1.ContainerState {
		return corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: reason}}
	}

	for name, c := range map[string]struct {
		status corev1.ContainerStatus
		want   bool // whether the reason mentions the container
	}{
		"crashed":   {corev1.ContainerStatus{State: crashed}, true},
		"backoff":   {corev1.ContainerStatus{State: waiting("CrashLoopBackOff"), LastTerminationState: crashed}, true},
		"no image":  {corev1.ContainerStatus{State: waiting("ImagePullBackOff")}, true},
		"not ready": {corev1.ContainerStatus{State: running}, true},
		"starting":  {corev1.ContainerStatus{State: waiting("PodInitializing")}, false},
		"recovered": {corev1.ContainerStatus{State: running, LastTerminationState: crashed, Ready: true}, false},
	} {
		c.status.Name = "proxy"
		sidecar := podWith("demo-0", func(s *corev1.PodStatus) {
			s.ContainerStatuses = []corev1.ContainerStatus{{Name: "member", State: running}, c.status}
		})
		initializing := podWith("demo-0", func(s *corev1.PodStatus) {
			s.InitContainerStatuses = []corev1.ContainerStatus{c.status}
			s.ContainerStatuses = []corev1.ContainerStatus{{Name: "member", State: waiting("PodInitializing")}}
		})

		s := &Observation{Cluster: &api.RaftCluster{}}
		for role, why := range map[string]string{
			"sidecar":        s.pod(t.Context(), &sidecar).NotReadyReason,
			"init container": unreachableReason(&initializing),
		} {
			if strings.Contains(why, "container proxy") != c.want {
				t.Errorf("%s, %s: reason = %q, want it to mention the container = %t", role, name, why, c.want)
			}
		}
	}
}
