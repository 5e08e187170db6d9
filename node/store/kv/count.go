package kv

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/kv/rangecount"
)

const (
	// maxCountScans is the maximum number of scans that record stretches at the same time. Further counts are executed
	// without recording.
	maxCountScans = 16
	// maxScanChanges is the maximum number of keys created and deleted during a scan. With more, its recorded stretches
	// are dropped.
	maxScanChanges = 64 << 10
	// maxLearnedStretches is the maximum number of stretches published under one lock, for which the applying goroutine
	// may have to wait.
	maxLearnedStretches = 128
)

// published is a consistent state for readers; gen is nil once the store is closed.
type published struct {
	gen    *generation
	meta   meta
	counts rangecount.Index // number of keys, as far as known
	// addedKeys is the number of created minus deleted keys since the store adopted gen.
	addedKeys int64
	// held is this state while the database has pieces of a later one, and nil otherwise.
	held *sharedSnapshot
}

// publisher publishes the state that readers see, with the counts known for it.
type publisher struct {
	atomic.Pointer[published]
	// seq is odd while a batch is being committed. The published state matches the database whenever seq is even and
	// holds does not change, unless the state is held.
	seq         atomic.Uint64
	holds       atomic.Uint64 // grows after a state is held, and before the first piece is written
	stretchKeys int
	auth        atomic.Pointer[auth.State] // see Store.Auth

	mu sync.Mutex // taken to publish a state. No disk access happens under it
	// scans are the scans that record stretches and have received all changes since they began.
	scans map[*countScan]bool
}

// countScan records the stretches that a scan of a viewed state has counted. It also collects the keys that are created
// and deleted in the meantime.
type countScan struct {
	observed []rangecount.Stretch
	changes  []rangecount.Change // under publisher.mu
}

// rangeCount is a count of a view's keys in a range. It begins before the range is read, so that the scan receives all
// changes from then on.
type rangeCount struct {
	view  *View
	known rangecount.Index
	scan  *countScan   // nil if nothing is recorded
	past  *storedState // the earlier state to count, nil for the view itself
	it    *versionIter
}

// beginCount begins a count, which must be ended.
func (v *View) beginCount() *rangeCount {
	scan, known := v.s.published.beginScan(&v.published)
	return &rangeCount{view: v, known: known, scan: scan}
}

// end ends the count. Recorded stretches that are not published yet are dropped.
func (c *rangeCount) end() {
	if c != nil && c.scan != nil {
		c.view.s.published.endScan(c.scan)
		c.scan = nil
	}
}

// count returns the number of keys in [lo, hi); a nil hi is no upper bound. It ends the count.
func (c *rangeCount) count(lo, hi []byte) (int64, error) {
	defer c.end()

	if err := c.view.meter.add(command.SeekWork); err != nil {
		return 0, err
	}
	if c.past != nil {
		return c.countPast(span{lo, hi})
	}
	return c.countView(lo, hi)
}

// countView returns the number of the view's keys in [lo, hi).
func (c *rangeCount) countView(lo, hi []byte) (n int64, err error) {
	for p := range c.known.Pieces(lo, hi) {
		if p.Kind != rangecount.Known {
			if p.N, err = c.countPiece(p, hi); err != nil {
				break
			}
		}
		n += p.N
	}

	if c.it != nil {
		c.it.close()
	}

	// After a request that has run out of time, the next one continues the work.
	requestEnded := errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded)
	if c.scan != nil && (err == nil || requestEnded) {
		c.view.s.published.learn(c.scan)
	}

	if err != nil {
		return 0, err
	}
	return n, nil
}

// countPiece counts the keys of one piece of a range that ends at hi, by a scan.
func (c *rangeCount) countPiece(p rangecount.Piece, hi []byte) (n int64, err error) {
	if c.it == nil {
		if c.it, err = newVersionIter(c.view.snap, p.Lo, hi, latest); err != nil {
			return 0, err
		}
		c.it.meter = c.view.meter
	}

	// The memory may belong to the client.
	piece := observedCounts{scan: c.scan, size: c.known.Size(), from: bytes.Clone(p.Lo)}
	if p.Kind == rangecount.Partial {
		piece.scan = nil
	}

	for ok := c.it.seek(p.Lo); ok; ok = c.it.next() {
		key := c.it.kv.Key
		if p.Hi != nil && bytes.Compare(key, p.Hi) >= 0 {
			break
		}
		if c.it.kv.Version == 0 {
			continue
		}
		if piece.scan != nil {
			piece.add(key)
		}
		n++
	}

	if c.it.err != nil {
		return 0, c.it.err
	}
	if piece.scan != nil && p.StretchFollows {
		piece.closeGap(p.Hi)
	}
	return n, nil
}

// observedCounts divides a gap between known stretches into new ones.
type observedCounts struct {
	scan *countScan
	size int64
	from []byte
	n    int64 // number of keys from there on
	cut  bool  // a stretch of this gap ends at from
}

// add counts the next key.
func (o *observedCounts) add(key []byte) {
	if o.n == o.size {
		o.endStretch(bytes.Clone(key))
	}
	o.n++
}

func (o *observedCounts) endStretch(hi []byte) {
	o.scan.observed = append(o.scan.observed, rangecount.Stretch{Lo: o.from, Hi: hi, N: o.n})
	o.from = hi
	o.n = 0
	o.cut = true
}

// closeGap ends a gap at the beginning of a known stretch. The rest of the gap is recorded even if it is small, because
// that closes the gap. A gap that ends with the client's range is not closed: otherwise every range would create a
// small stretch.
func (o *observedCounts) closeGap(hi []byte) {
	if o.cut && o.n < o.size/2 { // too few keys for a stretch of their own
		last := &o.scan.observed[len(o.scan.observed)-1]
		last.Hi, last.N = hi, last.N+o.n
		return
	}
	o.endStretch(hi)
}

// countsAt returns the known counts of the state at that applied index if it is still the published one, and an empty
// index otherwise.
func (p *publisher) countsAt(gen *generation, index uint64) rangecount.Index {
	if now := p.Load(); now.gen == gen && now.meta.Index == index {
		return now.counts
	}
	return rangecount.New(p.stretchKeys)
}

// pin returns the published state, whose generation the caller must release. The only error is ErrClosed.
func (p *publisher) pin() (*published, error) {
	for {
		now := p.Load()
		if now.gen == nil {
			return now, ErrClosed
		}
		if n := now.gen.refs.Load(); n > 0 && now.gen.refs.CompareAndSwap(n, n+1) {
			return now, nil
		}
	}
}

// beginScan registers a scan of a viewed state and returns the counts known for that state. The scan is nil if there
// are too many, or if the state is not the published one. A view may already see a commit that is about to be
// published. Stretches recorded from it would count the changes of that commit twice.
func (p *publisher) beginScan(viewed *published) (*countScan, rangecount.Index) {
	p.mu.Lock()
	defer p.mu.Unlock()

	now := p.Load()
	if now.gen != viewed.gen || now.meta.Index != viewed.meta.Index {
		return nil, viewed.counts
	}
	if len(p.scans) == maxCountScans {
		return nil, now.counts
	}

	scan := &countScan{}
	p.scans[scan] = true
	return scan, now.counts // may contain more than when the view was created
}

// endScan removes a scan.
func (p *publisher) endScan(scan *countScan) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.scans, scan)
}

// learn updates a scan's stretches to the newest state and publishes them.
func (p *publisher) learn(scan *countScan) {
	p.mu.Lock()
	changes := scan.changes
	scan.changes = nil
	p.mu.Unlock()
	rangecount.Adjust(scan.observed, changes) // most changes are processed without the lock
	for len(scan.observed) > 0 {
		if !p.learnSome(scan) {
			return
		}
	}
}

// learnSome publishes some of a scan's stretches. ok is false if the scan has missed changes.
func (p *publisher) learnSome(scan *countScan) (ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if !p.scans[scan] {
		return false
	}

	rangecount.Adjust(scan.observed, scan.changes)
	scan.changes = nil
	next := *p.Load()
	n := min(maxLearnedStretches, len(scan.observed))
	for _, stretch := range scan.observed[:n] {
		next.counts = next.counts.Learn(stretch)
	}

	scan.observed = scan.observed[n:]
	p.Store(&next)
	return true
}

// replace publishes a state that does not follow from the previous one, without any known counts. gen is nil once the
// store is closed.
func (p *publisher) replace(gen *generation, m meta) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.scans = map[*countScan]bool{}
	p.Store(&published{gen: gen, meta: m, counts: rangecount.New(p.stretchKeys)})
}

// hold makes readers use a snapshot of the published state instead of the database, until the next update. It returns
// the known counts.
func (p *publisher) hold(s *sharedSnapshot) rangecount.Index {
	p.mu.Lock()
	defer p.mu.Unlock()
	next := *p.Load()
	next.held = s
	p.Store(&next)
	p.holds.Add(1)
	return next.counts
}

// update publishes the state after a commit. writes is nil if it wrote no key, and pieces if none came before it.
func (p *publisher) update(m meta, writes *writeSet, pieces *uncommitted) {
	p.mu.Lock()
	defer p.mu.Unlock()
	next := *p.Load()
	next.meta = m
	if pieces != nil { // scans, and the stretches that they have published meanwhile, have missed these changes
		next.held = nil
		next.counts = pieces.counts
		clear(p.scans)
	}
	if writes != nil {
		next.addedKeys += writes.counts.addedKeys
	}
	if writes != nil && (len(p.scans) > 0 || !next.counts.Empty()) {
		if changes := writes.countChanges(); len(changes) > 0 {
			next.counts = next.counts.Add(changes)
			p.recordChanges(changes)
		}
	}
	p.Store(&next)
}

// recordChanges passes the created and deleted keys to all scans. A scan that would have to keep too many is removed.
func (p *publisher) recordChanges(changes []rangecount.Change) {
	for scan := range p.scans {
		if len(scan.changes)+len(changes) > maxScanChanges {
			scan.changes = nil
			delete(p.scans, scan)
		}
	}
	if len(p.scans) > 0 { // the keys belong to the batch
		for i := range changes {
			changes[i].Key = bytes.Clone(changes[i].Key)
		}
	}
	for scan := range p.scans {
		scan.changes = append(scan.changes, changes...)
	}
}

// countChanges returns the keys that the batch creates in or deletes from the database, in order. The result is valid
// until the next call.
func (w *writeSet) countChanges() []rangecount.Change {
	w.changes = w.changes[:0]
	for _, index := range w.inOrder() {
		p := &w.list[index]
		existed, exists := p.before.version > 0, p.kv.Version > 0
		switch {
		case exists && !existed:
			w.changes = append(w.changes, rangecount.Change{Key: p.kv.Key, Delta: 1})
		case existed && !exists:
			w.changes = append(w.changes, rangecount.Change{Key: p.kv.Key, Delta: -1})
		}
	}
	return w.changes
}
