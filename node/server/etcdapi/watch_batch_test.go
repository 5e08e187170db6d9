package etcdapi

import (
	"testing"
	"testing/synctest"
	"time"
)

// TestWatchBatchSize checks that batches grow only for a fast client, and only as far as the spare memory allows.
func TestWatchBatchSize(t *testing.T) {
	for name, c := range map[string]struct {
		sendTime time.Duration
		spare    int64
		want     int
	}{
		"a fast client":   {10 * time.Millisecond, 1 << 30, maxWatchBatch},
		"a slow client":   {time.Second, 1 << 30, 0},
		"little memory":   {10 * time.Millisecond, 4 << 20, 256 << 10},
		"no spare memory": {10 * time.Millisecond, 0, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			b := watchBatcher{maxBytes: maxWatchBatch}
			largest := 0
			for range 10 {
				largest = max(largest, b.nextLimit(c.spare))
				<-time.After(c.sendTime)
			}
			if largest != c.want {
				t.Errorf("%s: the largest batch has %d bytes, want %d", name, largest, c.want)
			}
		})
	}
}
