// Package seeds selects the random seeds of the store's randomized tests.
package seeds

import (
	"os"
	"strconv"
	"testing"
)

// Of returns the seeds of a randomized test: 1 to n, a quarter of them with -short, or only the one in the environment
// variable RAFTSMAN_SEED.
func Of(t *testing.T, n int) []uint64 {
	t.Helper()
	if s := os.Getenv("RAFTSMAN_SEED"); s != "" {
		seed, err := strconv.ParseUint(s, 0, 64)
		if err != nil {
			t.Fatalf("RAFTSMAN_SEED=%s: %v", s, err)
		}
		return []uint64{seed}
	}

	if testing.Short() {
		n = (n + 3) / 4
	}

	var list []uint64
	for i := range n {
		list = append(list, uint64(i)+1)
	}
	return list
}
