package status

import (
	"strings"
	"testing"

	"raftsman.dev/api/admin"
)

// Healthy members serve no clients if sidecars keep all their Pods out of the Service. One ready Pod is enough.
func TestClusterWithoutEndpointsIsUnavailable(t *testing.T) {
	for readyPods, want := range map[int]State{0: Unavailable, 1: Available} {
		c, _ := healthy()
		for i := range c.Members {
			c.Members[i].Ready = i < readyPods
			c.Members[i].Probe = admin.ProbeReady
		}
		c.AssessBehindService()

		var text strings.Builder
		c.WriteChecks(&text)
		if c.Verdict.State != want {
			t.Errorf("%d ready Pods: verdict = %s, want %s", readyPods, c.Verdict, want)
		}
		if fails := Exit(c) != nil; fails != (want == Unavailable) {
			t.Errorf("%d ready Pods: Exit = %v, although the cluster is %s", readyPods, Exit(c), want)
		}
		if strings.Contains(text.String(), string(Available)) != (want == Available) {
			t.Errorf("%d ready Pods: the checks contradict the verdict %s:\n%s", readyPods, want, &text)
		}
	}
}
