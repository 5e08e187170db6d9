package load

import (
	"slices"
	"testing"
	"time"

	"raftsman.dev/hack/e2e/lib/history"
)

// TestStealDetector: only the growth between two samples counts, not the time that was stolen before the first.
func TestStealDetector(t *testing.T) {
	var w stealDetector
	for second, stolen := range []time.Duration{9000, 9040, 9100, 9100} {
		w.sample(time.Duration(second+1)*time.Second, stolen*time.Millisecond)
	}
	if want := []history.Gap{{From: 2 * time.Second, To: 3 * time.Second}}; !slices.Equal(w.disturbed, want) {
		t.Errorf("the disturbed periods are %v, want %v", w.disturbed, want)
	}
}
