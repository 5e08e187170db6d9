package mvcc

import (
	"bytes"
	"math"
	"sync"

	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/engine"
)

// Every page of a paginated list reports the number of remaining keys at the list's revision. However, the key counts
// that the store keeps for each region (a contiguous key range) describe only the newest revision. This file has three
// ways to count the keys at an earlier revision:
//
//  1. Correct the present count by the events since that revision. If a span has 100 keys now, and 7 were deleted and 2
//     created since, it had 105. This is cheap if there are few events.
//  2. Start from the cached count of an earlier page. If [a, z) had 105 keys, and a scan of [a, f) finds 10, then
//     [f, z) had 95. No scan is needed if the earlier page has ended at f, and has called RememberCount.
//  3. Scan all keys in the span.
//
// The cheapest way is not known in advance, so most functions here take a limit, and return ok = false when they exceed
// it. countPast chooses the first row that applies:
//
//	situation                   way
//	at most fewEvents events    1
//	an earlier page is cached   2 or 1, whichever finishes first (countAfter)
//	otherwise                   1, and 3 if the events turn out to cost more than a scan
//
// In a Reader, s.at is the revision that is being read, and s.revision is the newest revision. s.meter limits the work
// of one request.

// fewEvents is the number of events up to which a count simply reads them all, without using the cache.
const fewEvents = 256

// countPast returns the number of keys in the span at the reader's revision, which is not the newest. It caches an
// expensive count for the list's next page.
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

// RememberCount notes that [lo, hi) has n keys at the reader's revision, for the next page of a list.
func (s Reader) RememberCount(lo, hi []byte, n int64) {
	if s.at != Latest && s.store != nil {
		s.store.pastCounts.add(s.at, Span{lo, hi}, n)
	}
}

// countDistantPast is countPast for a revision that many events have followed. It scans the keys instead of the events
// if that is cheaper.
func (s Reader) countDistantPast(keys Span) (int64, error) {
	if earlier, ok := s.store.pastCounts.nearest(s.at, keys); ok {
		// This is the same span again. countAfter cannot handle that if Lo is nil, because it uses keys.Lo as the end
		// of a scan, where nil means no upper bound.
		if bytes.Equal(earlier.Lo, keys.Lo) {
			return earlier.n, nil
		}
		return s.countAfter(earlier, keys)
	}

	present, err := s.countPresent(keys)
	if err != nil {
		return 0, err
	}
	// Give up on the events once they cost more than a scan. A scan would visit the present keys and the deleted keys.
	scanCost := present + eventsPerDeletedKey*s.deletedSince(keys) // in events
	netDeleted, ok, err := s.netDeletions(keys, scanCost)
	if ok || err != nil {
		return present + netDeleted, err
	}

	n, _, err := s.countKeys(keys, math.MaxInt64)
	return n, err
}

// eventsPerDeletedKey is the cost of scanning a key that has since been deleted, relative to reading an event. The scan
// needs a seek for such a key, whereas hundreds of events share one row.
const eventsPerDeletedKey = 4

// deletedSince estimates how many keys in the span were deleted after the reader's revision. A region records only its
// number of deleted keys and the revision of its last deletion. If that revision is later than the reader's, all of the
// region's deleted keys count, so the estimate errs on the high side.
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

// pageKeys is a number of keys that a page of a list rarely exceeds.
const pageKeys = 1 << 14

// countAfter counts the span keys, which must be a suffix of earlier.Span. If earlier is [a, z) and keys is [f, z), it
// can either scan [a, f) and subtract, or read the events since the revision. It alternates between the two with a
// doubling limit, so it costs at most a small multiple of the cheaper way.
func (s Reader) countAfter(earlier pastCount, keys Span) (int64, error) {
	for limit := int64(pageKeys); ; limit *= 2 {
		skipped, ok, err := s.countKeys(Span{earlier.Lo, keys.Lo}, limit)
		if ok || err != nil {
			return earlier.n - skipped, err
		}

		if n, ok, err := s.countByEvents(keys, limit); ok || err != nil {
			return n, err
		}
	}
}

// countByEvents corrects the present count by the events since the reader's revision. ok is false if there are more
// than maxEvents.
func (s Reader) countByEvents(keys Span, maxEvents int64) (n int64, ok bool, err error) {
	netDeleted, ok, err := s.netDeletions(keys, maxEvents)
	if !ok {
		return 0, false, err
	}

	present, err := s.countPresent(keys)
	return present + netDeleted, true, err
}

// netDeletions returns the number of deletions minus the number of creations in the span after the reader's revision.
// ok is false if there are more than maxEvents events since then.
func (s Reader) netDeletions(keys Span, maxEvents int64) (n int64, ok bool, err error) {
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
		case e.replaced.revision == 0:
			// This is a creation. Version == 1 would not prove that, because a put that was replayed from etcd can have
			// version 1 and still replace a key.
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
	// keptPastCounts is the number of cached counts. A page adds two, so half as many concurrent lists benefit.
	keptPastCounts = 256
	// maxPastCountBytes limits the combined size of the start and end key of a cached count.
	maxPastCountBytes = 2 << 10
)

// pastCount is the number of keys in a span at a revision. It never changes.
type pastCount struct {
	Span
	at Revision
	n  int64
}

// pastCounts caches the most recent counts at past revisions. It affects only performance, and is safe for concurrent
// use.
type pastCounts struct {
	mu     sync.Mutex
	counts [keptPastCounts]pastCount
	next   int // index of the oldest count, which is replaced next
}

// nearest returns the cached count at the given revision for the smallest span that contains keys and has the same end.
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

// add caches a count, replacing the oldest.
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
