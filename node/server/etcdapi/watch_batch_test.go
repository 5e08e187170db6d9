package etcdapi

import (
	"testing"
	"testing/synctest"
	"time"
)

// TestWatchBatchSize checks the size up to which a watch stream with a backlog combines events into one message. The
// size must grow only for a client that reads each message within promptBatchTime, and only as far as the member's
// spare memory allows. A size of 0 means that no events are added.
func TestWatchBatchSize(t *testing.T) {
	for name, c := range map[string]struct {
		sendTime time.Duration
		spare    int64
		want     int
	}{
		"a fast client":   {10 * time.Millisecond, 1 << 30, maxWatchBatch},
		"a slow client":   {time.Second, 1 << 30, 0},
		"little memory":   {10 * time.Millisecond, 4 << 20, (4 << 20) / spareMemoryParts},
		"no spare memory": {10 * time.Millisecond, 0, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			b := watchBatcher{maxBytes: maxWatchBatch}
			largest := 0
			// Ten rounds are enough to double from minWatchBatch to maxWatchBatch.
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
