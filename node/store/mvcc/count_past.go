package mvcc

import (
	"bytes"
	"math"
	"sync"

	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/engine"
)

// Every page of a list at an earlier revision returns the number of all remaining keys at that revision. It is the
// present number, corrected by the events since. If those are many, only the first page reads them: each later page
// subtracts the keys since an earlier page from that page's count.

// fewEvents is the number of events up to which they are read for every count.
const fewEvents = 256

// countPast returns the number of keys in a span at the past revision.
func (s Reader) countPast(keys Span) (int64, error) {
	if n, ok, err := s.countByEvents(keys, fewEvents); ok || err != nil {
		return n, err
	}

	n, err := s.countDistantPast(keys)
	if err == nil {
		s.store.pastCounts.add(s.at, keys, n)
	}
	return n, err
}

// countDistantPast is countPast after many events. If a scan of the keys costs less, it scans them instead.
func (s Reader) countDistantPast(keys Span) (int64, error) {
	if earlier, ok := s.store.pastCounts.nearest(s.at, keys); ok {
		if bytes.Equal(earlier.Lo, keys.Lo) { // also if both are nil, which would be no upper bound
			return earlier.n, nil
		}
		return s.countAfter(earlier, keys)
	}

	now, err := s.countPresent(keys)
	if err != nil {
		return 0, err
	}
	lost, ok, err := s.lostKeys(keys, now+eventsPerDeletedKey*s.deletedSince(keys))
	if ok || err != nil {
		return now + lost, err
	}

	n, _, err := s.countKeys(keys, math.MaxInt64)
	return n, err
}

// eventsPerDeletedKey is how many events can be read in the time in which a scan of the past finds a key that was
// deleted since. The scan needs a seek for it, whereas hundreds of events share a row.
const eventsPerDeletedKey = 4

// deletedSince estimates how many keys of a span were deleted after the reader's revision. It errs on the high side.
func (s Reader) deletedSince(keys Span) (n int64) {
	for reg := s.nextRegion(keys); reg != nil; reg = s.nextRegion(keys) {
		if reg.lastDeletion > s.at {
			n += reg.deleted
		}
		if reg.Hi == nil {
			break
		}
		keys.Lo = reg.Hi
	}
	return n
}

// pageKeys is a number of keys that the pages of a list rarely exceed.
const pageKeys = 1 << 14

// countAfter counts a span that is the end of an earlier span. It reads the keys between their beginnings or the events
// since the revision, whichever are fewer. Neither number is known, so it tries both with a growing limit.
func (s Reader) countAfter(earlier pastCount, keys Span) (int64, error) {
	for most := int64(pageKeys); ; most *= 2 {
		passed, ok, err := s.countKeys(Span{earlier.Lo, keys.Lo}, most)
		if ok || err != nil {
			return earlier.n - passed, err
		}

		if n, ok, err := s.countByEvents(keys, most); ok || err != nil {
			return n, err
		}
	}
}

// countByEvents corrects the present count by the events since the revision. ok is as in lostKeys.
func (s Reader) countByEvents(keys Span, maxEvents int64) (n int64, ok bool, err error) {
	lost, ok, err := s.lostKeys(keys, maxEvents)
	if !ok {
		return 0, false, err
	}

	now, err := s.countPresent(keys)
	return now + lost, true, err
}

// lostKeys returns how many more keys of a span were deleted than created after the state's revision. ok is false if
// there are more than maxEvents since then.
func (s Reader) lostKeys(keys Span, maxEvents int64) (n int64, ok bool, err error) {
	if int64(s.revision-s.at) > maxEvents { // each revision has an event
		return 0, false, nil
	}

	events := int64(0)
	err = EachStoredEvent(s.r, s.at+1, func(e Event) error {
		events++
		switch {
		case events > maxEvents:
			return engine.ErrStop
		case !keys.contains(e.KV.Key):
		case e.Deletion():
			n++
		case e.replaced.revision == 0: // a replayed put of version 1 may replace a version
			n--
		}

		return s.meter.add(command.KeyWork(len(e.KV.Key)))
	})
	return n, err == nil, engine.WithoutStop(err)
}

// countKeys counts the keys of a span by a scan. ok is false if there are more than maxKeys.
func (s Reader) countKeys(keys Span, maxKeys int64) (n int64, ok bool, err error) {
	err = s.Scan(keys.Lo, keys.Hi, func(KeyValue) error {
		n++
		if n > maxKeys {
			return engine.ErrStop
		}
		return nil
	})
	return n, err == nil, engine.WithoutStop(err)
}

const (
	// keptPastCounts is how many counts are remembered, and so how many lists can proceed at the same time.
	keptPastCounts = 256
	// maxPastCountBytes bounds the size of the two keys of a remembered count.
	maxPastCountBytes = 2 << 10
)

// pastCount is the number of keys in a span at a revision. It never changes.
type pastCount struct {
	Span
	at Revision
	n  int64
}

// pastCounts remembers the latest counts at earlier revisions. No result depends on it. It is safe for concurrent use.
type pastCounts struct {
	mu     sync.Mutex
	counts [keptPastCounts]pastCount
	next   int // the oldest one
}

// nearest returns the count at a revision of the smallest span that contains keys and has the same end.
func (p *pastCounts) nearest(at Revision, keys Span) (best pastCount, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()

	for i := range p.counts {
		c := &p.counts[i]
		usable := c.at == at && bytes.Equal(c.Hi, keys.Hi) && bytes.Compare(c.Lo, keys.Lo) <= 0
		if usable && (!ok || bytes.Compare(c.Lo, best.Lo) > 0) {
			best, ok = *c, true
		}
	}
	return best, ok
}

// add remembers a count in place of the oldest one.
func (p *pastCounts) add(at Revision, keys Span, n int64) {
	if len(keys.Lo)+len(keys.Hi) > maxPastCountBytes {
		return
	}
	keys = Span{bytes.Clone(keys.Lo), bytes.Clone(keys.Hi)}

	p.mu.Lock()
	defer p.mu.Unlock()
	p.counts[p.next] = pastCount{Span: keys, at: at, n: n}
	p.next = (p.next + 1) % keptPastCounts
}
