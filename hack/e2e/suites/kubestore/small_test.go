package kubestore

import (
	"fmt"
	"os"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// envSmall names the Raftsman binary, and enables TestSmallCluster.
const envSmall = "RAFTSMAN_KUBESTORE_SMALL"

// TestSmallCluster runs the API server of a small Kubernetes cluster on members with 128 MiB, and reports what they
// use. docs/guides/sizing.md has the result. The API server first compacts after ten minutes.
func TestSmallCluster(t *testing.T) {
	binary := os.Getenv(envSmall)
	if binary == "" {
		t.Skip("NOT RUN: this test needs root and Linux: run `make kubestore SUITE=small`")
	}

	s := startFilled(t, binary, storeSize{memory: 128 << 20, pods: 1000, crds: 20})
	owner := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: namespace}}
	_, err := s.core.Namespaces().Create(t.Context(), owner, metav1.CreateOptions{})
	s.must(err)

	for minute := 1; minute <= 11; minute++ {
		s.updatePodsForAMinute(minute)
	}
	s.checkCaches()
}

// updatePodsForAMinute changes 20 Pods a second through the API server. No request may fail, and no member may exit.
func (s *filledStore) updatePodsForAMinute(minute int) {
	const interval = 50 * time.Millisecond
	cpuBefore, err := s.group.CPU()
	s.must(err)

	var peak uint64
	updates := 0
	tick := time.Tick(interval)
	for began := time.Now(); time.Since(began) < time.Minute; updates++ {
		<-tick
		patch := fmt.Appendf(nil, `{"metadata": {"labels": {"update": "%d-%d"}}}`, minute, updates)
		_, err := s.core.Pods(namespace).Patch(s.t.Context(),
			podName(updates%s.size.pods), types.MergePatchType, patch, metav1.PatchOptions{})
		s.must(err)

		memory, err := s.group.Anonymous()
		s.must(err)
		peak = max(peak, memory)
	}

	s.must(s.group.Ended())
	cpu, err := s.group.CPU()
	s.must(err)
	millicores := 1000 * (cpu - cpuBefore).Minutes() / float64(len(s.group.Members))
	s.say("minute %d: %d updates; a member uses at most %d MiB, and on average %.0fm of CPU",
		minute, updates, peak>>20, millicores)
}
