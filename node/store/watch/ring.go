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

// The size of a span and of a block without their events. Counting it also bounds the memory of many small batches.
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

// ring holds the newest spans, without a gap between them, in at most max bytes. Spans are never modified, so readers
// may keep the ones that after has returned.
type ring struct {
	spans []span
	bytes int
	max   int
}

// add appends the newest span and removes the oldest beyond max bytes. A span larger than max leaves the ring empty.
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

// maxSpans bounds how many spans after copies, because the hub is locked meanwhile.
const maxSpans = 512

// after returns the spans with the events after at: about the requested number of bytes, at least one span and at most
// maxSpans. It returns none if the ring does not reach back to at.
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
