package revert

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// The ranges and the filter of any selection must contain exactly the keys that its flags describe.
func TestSelectionAgainstANaiveTwin(t *testing.T) {
	// These bytes make ranges touch each other, and reach both ends of the key space.
	keys := []string{""}
	for i := 0; len(keys[i]) < 3; i++ {
		for _, b := range []string{"\x00", "a", "b", "\xff"} {
			keys = append(keys, keys[i]+b)
		}
	}
	keys = keys[1:]

	for seed := range uint64(2000) {
		rng := rand.New(rand.NewPCG(seed, 0))
		some := func() (picked []string) {
			for range rng.IntN(3) {
				picked = append(picked, keys[rng.IntN(20)])
			}
			return picked
		}
		s := selection{
			allKeys:          rng.IntN(5) == 0,
			prefixes:         some(),
			keys:             some(),
			excludedPrefixes: some(),
			excludedKeys:     some(),
		}

		ranges := s.ranges(nil)
		for i := 1; i < len(ranges); i++ {
			if ranges[i-1].endsAfter(ranges[i].start) {
				t.Fatalf("the keys %v have the ranges %q, want them sorted and disjoint", &s, ranges)
			}
		}

		for _, key := range keys {
			begins := func(prefix string) bool { return strings.HasPrefix(key, prefix) }
			isIncluded := s.allKeys || slices.ContainsFunc(s.prefixes, begins) || slices.Contains(s.keys, key)
			isExcluded := slices.ContainsFunc(s.excludedPrefixes, begins) || slices.Contains(s.excludedKeys, key)
			want := isIncluded && !isExcluded

			if got := slices.ContainsFunc(ranges, func(r keyRange) bool { return r.contains(key) }); got != want {
				t.Fatalf("the keys %v have the ranges %q, want %q to be selected: %t", &s, ranges, key, want)
			}
			if len(ranges) == 0 {
				continue
			}
			if around, isSelected := s.filter(); (around.contains(key) && isSelected([]byte(key))) != want {
				t.Fatalf("the keys %v: the filter in %q is wrong about %q, want %t", &s, around, key, want)
			}
		}
	}
}
