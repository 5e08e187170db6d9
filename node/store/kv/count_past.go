package kv

import (
	"bytes"
	"math"
	"sync"

	"raftsman.dev/node/store/command"
)

// Every page of a list at an earlier revision returns the number of all remaining keys at that revision. It is the
// present number, corrected by the events since. If those are many, only the first page reads them: each later page
// subtracts the keys since an earlier page from that page's count.

// fewEvents is the number of events up to which they are read for every count.
const fewEvents = 256

// countPast returns the number of keys in a span at the past revision.
func (c *rangeCount) countPast(keys span) (int64, error) {
	if !keys.endsAfter(keys.lo) {
		return 0, nil
	}

	if n, ok, err := c.countByEvents(keys, fewEvents); ok || err != nil {
		return n, err
	}

	n, err := c.countDistantPast(keys)
	if err == nil {
		c.view.s.pastCounts.add(c.past.at, keys, n)
	}
	return n, err
}

// countDistantPast is countPast after many events. If they are more than the keys, it scans the keys instead.
func (c *rangeCount) countDistantPast(keys span) (int64, error) {
	if earlier, ok := c.view.s.pastCounts.nearest(c.past.at, keys); ok {
		if bytes.Equal(earlier.lo, keys.lo) { // also if both are nil, which would be no upper bound
			return earlier.n, nil
		}
		return c.countAfter(earlier, keys)
	}

	now, err := c.countView(keys.lo, keys.hi)
	if err != nil {
		return 0, err
	}
	lost, ok, err := c.past.lostKeys(keys, now)
	if ok || err != nil {
		return now + lost, err
	}

	n, _, err := c.past.countKeys(keys, math.MaxInt64)
	return n, err
}

// pageKeys is a number of keys that the pages of a list rarely exceed.
const pageKeys = 1 << 14

// countAfter counts a span that is the end of an earlier one. It reads the keys between their beginnings or the events
// since the revision, whichever are fewer. Neither number is known, so it tries both with a growing limit.
func (c *rangeCount) countAfter(earlier pastCount, keys span) (int64, error) {
	for most := int64(pageKeys); ; most *= 2 {
		passed, ok, err := c.past.countKeys(span{earlier.lo, keys.lo}, most)
		if ok || err != nil {
			return earlier.n - passed, err
		}

		if n, ok, err := c.countByEvents(keys, most); ok || err != nil {
			return n, err
		}
	}
}

// countByEvents corrects the present count by the events since the revision. ok is that of lostKeys.
func (c *rangeCount) countByEvents(keys span, maxEvents int64) (n int64, ok bool, err error) {
	lost, ok, err := c.past.lostKeys(keys, maxEvents)
	if !ok {
		return 0, false, err
	}

	now, err := c.countView(keys.lo, keys.hi)
	return now + lost, true, err
}

// lostKeys returns how many more keys of a span were deleted than created after the state's revision. ok is false if
// there are more than maxEvents since then.
func (s storedState) lostKeys(keys span, maxEvents int64) (n int64, ok bool, err error) {
	events := int64(0)
	err = eachEvent(s.r, s.at+1, func(e Event) error {
		events++
		switch {
		case events > maxEvents:
			return errStop
		case !keys.contains(e.KV.Key):
		case e.Deletion():
			n++
		case e.replaced.revision == 0: // a replayed put of version 1 may replace a version; see Loader.writeEvents
			n--
		}

		return s.meter.add(command.KeyWork(len(e.KV.Key)))
	})
	return n, err == nil, withoutStop(err)
}

// countKeys counts the keys of a span by a scan. ok is false if there are more than maxKeys.
func (s storedState) countKeys(keys span, maxKeys int64) (n int64, ok bool, err error) {
	err = s.scan(keys.lo, keys.hi, func(KeyValue) error {
		n++
		if n > maxKeys {
			return errStop
		}
		return nil
	})
	return n, err == nil, withoutStop(err)
}

const (
	// keptPastCounts is how many counts are remembered, and so how many lists can proceed at the same time.
	keptPastCounts = 256
	// maxPastCountBytes bounds the size of the two keys of a remembered count.
	maxPastCountBytes = 2 << 10
)

// pastCount is the number of keys in a span at a revision. It never changes.
type pastCount struct {
	span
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
func (p *pastCounts) nearest(at Revision, keys span) (best pastCount, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()

	for i := range p.counts {
		c := &p.counts[i]
		usable := c.at == at && bytes.Equal(c.hi, keys.hi) && bytes.Compare(c.lo, keys.lo) <= 0
		if usable && (!ok || bytes.Compare(c.lo, best.lo) > 0) {
			best, ok = *c, true
		}
	}
	return best, ok
}

// add remembers a count in place of the oldest one.
func (p *pastCounts) add(at Revision, keys span, n int64) {
	if len(keys.lo)+len(keys.hi) > maxPastCountBytes {
		return
	}
	keys = span{bytes.Clone(keys.lo), bytes.Clone(keys.hi)}

	p.mu.Lock()
	defer p.mu.Unlock()
	p.counts[p.next] = pastCount{span: keys, at: at, n: n}
	p.next = (p.next + 1) % keptPastCounts
}
