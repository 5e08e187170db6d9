package main

import (
	"slices"
	"testing"
	"time"
)

// TestDelivery: a write is delivered when its event has reached every watch, and a missing event is late until the end.
func TestDelivery(t *testing.T) {
	var fast, slow traffic
	fast.arrivals.at = map[int64]time.Duration{1: 12, 2: 22, 3: 32}
	slow.arrivals.at = map[int64]time.Duration{1: 19, 2: 101}
	writes := []timedWrite{
		{written{revision: 1}, 10, 15},
		{written{revision: 2}, 20, 25},
		{written{revision: 3}, 30, 35},
	}

	got := deliveryOf(writes, []*traffic{&slow, &fast}, 100)
	if got.missing != 2 || !slices.Equal(got.delays, []time.Duration{9, 80, 70}) {
		t.Errorf("%d events are missing, and the delays are %v", got.missing, got.delays)
	}
	if !slices.Equal(got.afterResponse, []time.Duration{4, 75, 65}) {
		t.Errorf("the delays after the responses are %v", got.afterResponse)
	}
}

// TestBarOfZero: a count that must be zero misses its bar with one.
func TestBarOfZero(t *testing.T) {
	for count, want := range []string{"<= 0.00 met", "<= 0.00 MISSED"} {
		if got := ownAtMost(0).verdict(float64(count)); got != want {
			t.Errorf("the verdict for %d is %q, want %q", count, got, want)
		}
	}
}
