package etcdapi

import "time"

const (
	minWatchBatch = 128 << 10
	// maxWatchBatch stays below the 4 MiB that gRPC clients accept by default.
	maxWatchBatch = 3 << 20
	// maxHTTPWatchBatch stays below 1 MiB as JSON, which is the default limit of some WebSocket clients.
	maxHTTPWatchBatch = 512 << 10
	// promptBatchTime is how soon a batch must follow the previous batch for the batch size to grow.
	promptBatchTime = 500 * time.Millisecond
	// spareMemoryParts limits one batch to this fraction of the member's spare memory.
	spareMemoryParts = 16
)

// watchBatcher chooses the message size for a watch stream that has a backlog. Large messages help the stream to catch
// up. However, unlike queued events, messages are not shared between streams, and a slow client would hold a large
// message for a long time. The size therefore doubles only while the client keeps up and there is spare memory.
type watchBatcher struct {
	maxBytes int
	limit    int
	last     time.Time
}

// nextLimit returns the size, in bytes, up to which more events may be added to the next response.
func (b *watchBatcher) nextLimit(spareBytes int64) int {
	wanted := 0
	if time.Since(b.last) <= promptBatchTime {
		wanted = min(max(2*b.limit, minWatchBatch), b.maxBytes)
	}

	b.limit = int(min(int64(wanted), spareBytes/spareMemoryParts))
	b.last = time.Now()
	return b.limit
}
