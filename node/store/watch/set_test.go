package watch

import (
	"slices"
	"testing"
)

func TestSetReleasesItsPeakSize(t *testing.T) {
	const peak, kept = 100_000, 10
	var s set[int]
	for x := range peak {
		s.add(x)
	}
	for x := peak - 1; x >= kept; x-- {
		s.remove(x)
	}

	if cap(s.items) > peak/100 {
		t.Errorf("a set of %d elements has room for %d", len(s.items), cap(s.items))
	}
	s.remove(0) // which needs the positions
	if want := []int{9, 1, 2, 3, 4, 5, 6, 7, 8}; !slices.Equal(s.items, want) || s.has(0) || !s.has(9) {
		t.Errorf("the set holds %v, want %v", s.items, want)
	}
}
