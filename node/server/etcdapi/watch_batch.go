package etcdapi

import "time"

const (
	minWatchBatch = 128 << 10
	// maxWatchBatch stays below the 4 MiB that gRPC clients accept by default.
	maxWatchBatch = 3 << 20
	// maxHTTPWatchBatch stays below 1 MiB as JSON, which is the default limit of some WebSocket clients.
	maxHTTPWatchBatch = 512 << 10
	// promptBatchTime is the time within which a batch must follow the previous batch to be larger.
	promptBatchTime = 500 * time.Millisecond
	// spareMemoryParts is how many batches fit in the member's spare memory.
	spareMemoryParts = 16
)

// watchBatcher chooses the size of the messages for a stream that has a backlog. Large messages let it catch up. But
// streams share only their queued events and not their messages, and a slow client would hold a large message for a
// long time. So the size doubles only while the client keeps up and memory is spare.
type watchBatcher struct {
	maxBytes int
	limit    int
	last     time.Time
}

// nextLimit returns the size up to which the next response may be extended.
func (b *watchBatcher) nextLimit(spareBytes int64) int {
	wanted := 0
	if time.Since(b.last) <= promptBatchTime {
		wanted = min(max(2*b.limit, minWatchBatch), b.maxBytes)
	}

	b.limit = int(min(int64(wanted), spareBytes/spareMemoryParts))
	b.last = time.Now()
	return b.limit
}
