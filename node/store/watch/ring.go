package watch

import (
	"sort"

	"raftsman.dev/node/store/kv"
)

// span holds the changes of one batch: the events of the revisions after before, up to and including last.
type span struct {
	before, last kv.Revision
	blocks       [][]byte
	bytes        int
}

// spanOverhead and blockOverhead are the sizes of a span and a block without their events. They are counted so that the
// memory of many small batches is bounded too.
const (
	spanOverhead  = 64
	blockOverhead = 24
)

func newSpan(before, last kv.Revision, blocks [][]byte) span {
	s := span{before: before, last: last, blocks: blocks, bytes: spanOverhead}
	for _, b := range blocks {
		s.bytes += len(b) + blockOverhead
	}
	return s
}

// ring buffers the most recently applied batches, so that watchers need not read them from the store. It holds
// consecutive spans of at most max bytes in total. Spans are never modified, so callers may keep the result of
// ring.after.
type ring struct {
	spans []span
	bytes int
	max   int
}

// add appends s, and evicts the oldest spans until the ring fits in max bytes. A span larger than max leaves the ring
// empty.
func (r *ring) add(s span) {
	r.spans = append(r.spans, s)
	r.bytes += s.bytes
	for r.bytes > r.max {
		r.bytes -= r.spans[0].bytes
		r.spans[0] = span{}
		r.spans = r.spans[1:]
	}
}

func (r *ring) clear() { r.spans, r.bytes = nil, 0 }

// maxSpans limits the number of spans that ring.after copies, because it runs under the hub's lock.
const maxSpans = 512

// after returns the spans that hold the events after the revision at. It returns about the given number of bytes, but
// at least one span and at most maxSpans. It returns nil if the ring does not reach back to at.
func (r *ring) after(at kv.Revision, bytes int) []span {
	if len(r.spans) == 0 || r.spans[0].before > at {
		return nil
	}
	i := sort.Search(len(r.spans), func(i int) bool { return r.spans[i].last > at })
	var out []span
	for ; i < len(r.spans) && bytes > 0 && len(out) < maxSpans; i++ {
		out = append(out, r.spans[i])
		bytes -= r.spans[i].bytes
	}
	return out
}
