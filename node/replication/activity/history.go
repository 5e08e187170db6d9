package activity

import (
	"fmt"
	"sync"
	"time"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/raft"
)

// The maximum numbers of events and samples in the history.
const (
	maxEvents  = 1000
	maxSamples = 15 * 60
)

// cursorFormat is the format of the cursor with which a client asks for only new data. It consists of the member's
// incarnation, and the numbers of events and samples added during that incarnation.
const cursorFormat = "%d-%d-%d"

// history holds the newest events and samples. It is safe for concurrent use.
type history struct {
	incarnation raft.Incarnation
	mu          struct {
		sync.Mutex
		events        recent[admin.Event]
		samples       recent[admin.Sample]
		latencyBounds []float64
	}
}

// addEvent adds an event with the current time.
func (h *history) addEvent(e admin.Event) {
	e.Time = time.Now()

	h.mu.Lock()
	defer h.mu.Unlock()
	h.mu.events.add(e, maxEvents)
}

func (h *history) addSample(s admin.Sample, latencyBounds []float64) {
	h.mu.Lock()
	defer h.mu.Unlock()

	h.mu.samples.add(s, maxSamples)
	h.mu.latencyBounds = latencyBounds
}

// fill sets the events and samples in a that are newer than cursor, and the next cursor. An invalid cursor, or one from
// another incarnation, selects the whole history.
func (h *history) fill(a *admin.Activity, cursor string) {
	var incarnation, events, samples uint64
	_, err := fmt.Sscanf(cursor, cursorFormat, &incarnation, &events, &samples)
	if err != nil || incarnation != uint64(h.incarnation) {
		events, samples = 0, 0
	}

	h.mu.Lock()
	defer h.mu.Unlock()

	a.Events = h.mu.events.after(events)
	a.Samples = h.mu.samples.after(samples)
	a.LatencyBounds = h.mu.latencyBounds
	a.Cursor = fmt.Sprintf(cursorFormat, uint64(h.incarnation), h.mu.events.added, h.mu.samples.added)
}

// recent holds the most recent elements of a sequence. Elements are never overwritten, so readers can share the slice.
type recent[T any] struct {
	kept  []T
	added uint64
}

func (r *recent[T]) add(element T, limit int) {
	if len(r.kept) == limit {
		r.kept = r.kept[1:]
	}
	r.kept = append(r.kept, element)
	r.added++
}

// after returns the retained elements that follow the first n elements of the sequence.
func (r *recent[T]) after(n uint64) []T {
	end := uint64(len(r.kept))
	// r.added-n elements follow the first n, but only the last len(r.kept) are retained.
	newer := min(r.added-min(n, r.added), end)
	return r.kept[end-newer : end : end]
}
