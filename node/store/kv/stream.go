package kv

import (
	"context"
	"slices"

	"raftsman.dev/node/store/command"
)

// Chunk is a part of the result of a range, in order. Only the last one has the number of all keys, and whether the
// limit cut off any.
type Chunk struct {
	KVs   []KeyValue
	Last  bool
	Count int64
	More  bool
}

// Stream reads a range in chunks, which together are the result of Read. A chunk has at most the given number of bytes
// of memory, or a single larger key.
//
// b.Reserve is called with the size of the largest chunk so far, before the first chunk and before each
// larger one. That much is needed until Stream returns. f owns the chunk that it receives. Both may wait for the
// client: Stream holds no iterator and no row of the store during these calls. It stops at their first error and
// returns it.
//
// Stream ignores sort orders other than by key, and limits on revisions. The caller must reject them. Other errors are
// ErrCompacted, ErrFutureRevision, limit.ErrKeyBytes and those of ctx and b.Step.
func (v *View) Stream(ctx context.Context, r *command.RangeRequest, bytes int, b Budget, f func(Chunk) error) error {
	if err := command.CheckKeys(r.Key, r.End); err != nil {
		return err
	}
	if err := checkRevision(&v.meta, r.Revision); err != nil {
		return err
	}

	src := v.Within(ctx, b).stateFor(r)
	lo, hi, one := command.Bounds(r.Key, r.End)
	if one {
		hi = append(slices.Clone(lo), 0)
	}

	s := rangeStream{r: r, maxChunkBytes: bytes, largest: bytes, hi: hi}
	if err := b.reserve(bytes); err != nil {
		return err
	}
	return s.run(src, lo, b, f)
}

// EachKey calls f for the keys in [key, end) in order, with the revisions of their creation. It copies nothing, so f
// must not keep the key, and must not wait. The errors are ErrCorrupt and those of ctx and b.
func (v *View) EachKey(ctx context.Context, key, end []byte, b Budget, f func(key []byte, created Revision)) error {
	return v.Within(ctx, b).scan(key, end, func(kv KeyValue) error {
		f(kv.Key, kv.CreateRevision)
		return nil
	})
}

// rangeStream is the state of a Stream call.
type rangeStream struct {
	r             *command.RangeRequest
	maxChunkBytes int // maximum size of a chunk with more than one key, in bytes
	largest       int // size of the largest chunk so far, in bytes
	chunk         []KeyValue
	size          int
	taken         int64
	count         int64

	next    []byte      // first key of the next chunk; nil after the last chunk
	rest    *rangeCount // nil if every key is scanned
	counted bool        // count includes the rest of the range
	hi      []byte
}

// run reads chunk by chunk. It closes its iterators before each call that may wait for the client, because open
// iterators keep tables in memory.
func (s *rangeStream) run(src state, lo []byte, b Budget, f func(Chunk) error) error {
	for {
		s.next = nil
		largest := s.largest
		if err := s.readChunk(src, lo); err != nil {
			return err
		}
		if s.next == nil {
			return f(Chunk{KVs: s.chunk, Last: true, Count: s.count, More: s.taken < s.count && !s.r.CountOnly})
		}

		if len(s.chunk) > 0 {
			if err := f(Chunk{KVs: s.chunk}); err != nil {
				return err
			}
			s.chunk = nil
			s.size = 0
		}
		if s.largest > largest {
			if err := b.reserve(s.largest); err != nil {
				return err
			}
		}
		lo = s.next
	}
}

// readChunk reads the chunk that begins at lo. With the first one it counts the keys beyond the limit.
func (s *rangeStream) readChunk(src state, lo []byte) (err error) {
	if !s.counted && (s.r.CountOnly || s.r.Limit > 0) {
		s.rest = src.beginCount()
		defer s.rest.end()
	}

	if s.r.CountOnly {
		s.count, err = s.rest.count(lo, s.hi)
		return err
	}
	return withoutStop(src.scan(lo, s.hi, func(kv KeyValue) error { return s.visit(src, kv) }))
}

// visit adds a key to the chunk. It ends the scan at a key that is beyond the limit or belongs to the next chunk.
func (s *rangeStream) visit(src state, kv KeyValue) error {
	if s.r.KeysOnly {
		kv = kv.withoutValue()
	}

	cut := s.r.Limit > 0 && s.taken == s.r.Limit
	size := answerBytes(&kv)
	overflows := len(s.chunk) > 0 && s.size+size > s.maxChunkBytes
	needsMoreRoom := size > s.largest
	full := !cut && (overflows || needsMoreRoom)
	if s.rest != nil && !s.counted && (cut || full) { // a count must not stay open during a wait for the client
		n, err := s.rest.count(kv.Key, s.hi)
		if err != nil {
			return err
		}
		s.count += n
		s.counted = true
	}

	switch {
	case full:
		s.next, s.largest = slices.Clone(kv.Key), max(s.largest, size)
		return errStop
	case cut:
		return errStop
	case !s.counted:
		s.count++
	}

	kv, err := src.complete(kv)
	if err != nil {
		return err
	}

	s.chunk = append(s.chunk, kv)
	s.size += size
	s.taken++
	return nil
}
