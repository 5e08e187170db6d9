package mvcc

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// Coverage.Add returns exactly the keys that were not covered before. The test adds random spans, and tracks the
// covered keys in an array.
func TestCoverageAddReturnsNewKeys(t *testing.T) {
	const keys = 12
	rng := rand.New(rand.NewPCG(1, 7))
	for range 500 {
		var c Coverage
		var covered [keys + 1]bool
		for range 6 {
			s := Span{Lo: []byte{byte(rng.IntN(keys))}}
			if hi := rng.IntN(keys + 1); hi < keys {
				s.Hi = []byte{byte(hi)}
			}

			added := c.Add(s)
			for i := range covered {
				key := []byte{byte(i)}
				got := slices.ContainsFunc(added, func(part Span) bool { return part.contains(key) })
				if got != (!covered[i] && s.contains(key)) {
					t.Fatalf("Add(%v) returns %v, which contains key %d: %t, want %t; covered were %v",
						s, added, i, got, !got, covered)
				}
				covered[i] = covered[i] || s.contains(key)
			}
		}
	}
}
