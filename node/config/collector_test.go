package config

import "testing"

// TestGCPercent: collections are less frequent only if they have much to scan.
func TestGCPercent(t *testing.T) {
	for name, test := range map[string]struct {
		live, scanned uint64 // MiB
		want          int
	}{
		"an idle member":       {9, 3, cheapGCPercent},
		"large caches":         {600, 20, cheapGCPercent},
		"thousands of streams": {80, 30, costlyGCPercent},
	} {
		if got := gcPercentFor(test.live<<20, test.scanned<<20); got != test.want {
			t.Errorf("%s: %d percent, want %d", name, got, test.want)
		}
	}
}
