package lsm

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"raftsman.dev/node/store/engine"
	"raftsman.dev/node/wait"
)

// This file decides which value files are rewritten, and when replaced files are removed. values_rewrite.go rewrites
// them.
//
// Under random updates, older files have more garbage, and rewriting the emptiest file first copies the fewest bytes.
// The limit on the garbage trades disk space for these copies.
const (
	// A rewrite is due while the garbage exceeds one in garbageShare of all bytes.
	garbageShare = 3
	// cheapShare is the share of garbage from which a file is rewritten in any case.
	cheapShare = 0.9
	// maxMergedFiles limits the files of one rewrite, and thus the markers that it deletes in one batch.
	maxMergedFiles = 4
	// maxRetiredFiles is the size of the replaced files, in full files, at which the collector interrupts a series of
	// rewrites to remove them. A removal needs a flush, and each flush brings Pebble's next compaction closer.
	maxRetiredFiles = filesPerReserve
	// collectPause is the time between two rounds of the collector.
	collectPause = 250 * time.Millisecond
)

// collector is the state of the garbage collection of value files.
type collector struct {
	wake    chan struct{}
	working lock // held for each step, because Reclaim collects too
	// behind is set during a rewrite that began with more garbage than live data. It is closed when that rewrite ends.
	behind atomic.Pointer[chan struct{}]

	flushRequested atomic.Bool
	retiredBytes   atomic.Int64

	mu      sync.Mutex
	retired []retiredFiles
}

// retiredFiles are files that the newest state no longer refers to.
type retiredFiles struct {
	files []*file
	// droppedSet is set if the files were dropped together with their rows. The set's snapshots still read them.
	droppedSet *fileSet
	durable    bool // a flush has finished since they were retired
}

// garbage is the collector's knowledge of one file. A deleted record can be dropped only when no open snapshot has it.
type garbage struct {
	droppable int64 // lower bound for the size of such records
	// next becomes droppable once all of the file's snapshots have the commit with the number nextCommit.
	next       int64
	nextCommit uint64

	dropped int64 // by the running rewrite
	damaged bool  // a rewrite has found corruption
}

func (c *collector) requestFlush() {
	c.flushRequested.Store(true)
	wait.Wake(c.wake)
}

// retire schedules the removal of files. The commit that has dropped them must have returned.
func (c *collector) retire(droppedSet *fileSet, files []*file) {
	for _, f := range files {
		c.retiredBytes.Add(f.Extent().Bytes)
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	c.retired = append(c.retired, retiredFiles{files: files, droppedSet: droppedSet})
	wait.Wake(c.wake)
}

// runCollector collects until the database is closed. It runs only after a change, or while something is pending.
func (v *values) runCollector() {
	for {
		select {
		case <-v.collector.wake:
		case <-v.stopping.Done():
			return
		}

		pending, err := v.collect()
		if err != nil && v.stopping.Err() == nil && !isShortage(err) && !errors.Is(err, engine.ErrCorrupt) {
			v.opts.Logger.Errorf("background error: %s", err)
		}
		if pending || err != nil {
			wait.Wake(v.collector.wake)
		}
		_ = wait.Sleep(v.stopping, collectPause) // the select notices the end
	}
}

// collect rewrites files until none is due. pending reports whether open snapshots hold back more work.
func (v *values) collect() (pending bool, err error) {
	for due := true; due && err == nil; {
		err = v.step(v.stopping, maxRetiredFiles*v.fileBytes, func(candidates []*file) []*file {
			pending = slices.ContainsFunc(candidates, (*file).isHeldBack)
			chosen := v.chooseDue(candidates)
			due = chosen != nil
			return chosen
		})
	}
	return pending || v.collector.retiredBytes.Load() > 0, err
}

// reclaim rewrites all files that have garbage, the emptiest first, because those need the least free space. It
// continues after an error, and returns the first error.
func (v *values) reclaim(ctx context.Context) (first error) {
	v.committing.Lock()
	if v.appender.file != nil && v.appender.file.dead > 0 {
		v.finishAppending()
	}
	files := slices.DeleteFunc(slices.Clone(v.set.Load().files()), func(f *file) bool { return f.dead == 0 })
	liveBytes := func(f *file) int64 { return f.Extent().Bytes - f.dead }
	slices.SortFunc(files, func(a, b *file) int { return cmp.Compare(liveBytes(a), liveBytes(b)) })
	v.committing.Unlock()

	// The first step only removes the files that are already retired.
	for _, f := range slices.Insert(files, 0, nil) {
		first = cmp.Or(first, v.step(ctx, 0, func(candidates []*file) []*file {
			if i := slices.Index(candidates, f); i >= 0 && !f.garbage.damaged {
				return v.withNeighbours(candidates, i)
			}
			return nil
		}))
	}
	return first
}

// step rewrites the adjacent files that choose returns, and removes the retired files. After a successful rewrite, it
// leaves them to the next step if they are smaller than keepBytes.
func (v *values) step(ctx context.Context, keepBytes int64, choose func(candidates []*file) []*file) error {
	select {
	case v.collector.working <- struct{}{}:
		defer v.collector.working.Unlock()
	case <-ctx.Done():
		return ctx.Err()
	}

	set, candidates := v.candidates()
	var err error
	if chosen := choose(candidates); chosen != nil {
		if v.isBehind(candidates) {
			caughtUp := make(chan struct{})
			v.collector.behind.Store(&caughtUp)
			defer close(caughtUp)
			defer v.collector.behind.Store(nil)
		}
		err = v.report(v.rewrite(ctx, set, chosen))
		if err == nil && v.collector.retiredBytes.Load() < keepBytes {
			return ctx.Err()
		}
	}
	return cmp.Or(err, v.removeRetired(ctx), ctx.Err())
}

// candidates returns the files to which nothing is appended any more, and updates their garbage.
func (v *values) candidates() (*fileSet, []*file) {
	v.committing.Lock()
	defer v.committing.Unlock()
	v.snapshots.Lock()
	defer v.snapshots.Unlock()

	set := v.set.Load()
	files := set.files()
	if v.appender.file != nil {
		files = files[:len(files)-1]
	}

	for _, f := range files {
		seen := v.commits
		if oldest := v.oldestSnapshotLocked(set, f); oldest != nil {
			seen = oldest.commits
		}

		g := &f.garbage
		if seen >= g.nextCommit {
			g.droppable = g.next
			g.next, g.nextCommit = f.dead, f.lastDeletion
		}
		if seen >= g.nextCommit {
			g.droppable = g.next
		}
	}
	return set, files
}

// isHeldBack reports whether an open snapshot still has deleted records of f.
func (f *file) isHeldBack() bool { return f.garbage.next > f.garbage.droppable }

// droppableShare returns the part of f that a rewrite would free.
func (f *file) droppableShare() float64 {
	if f.garbage.damaged {
		return 0
	}
	return float64(f.garbage.droppable) / float64(f.Extent().Bytes)
}

// sumGarbage returns the size of files, and of the part that rewrites would free.
func sumGarbage(files []*file) (total, droppable int64) {
	for _, f := range files {
		total += f.Extent().Bytes
		if !f.garbage.damaged {
			droppable += f.garbage.droppable
		}
	}
	return total, droppable
}

func (v *values) isBehind(files []*file) bool {
	total, droppable := sumGarbage(files)
	return droppable > total-droppable+maxMergedFiles*v.fileBytes
}

// chooseDue returns the files to rewrite next, or nil.
func (v *values) chooseDue(files []*file) []*file {
	if len(files) == 0 {
		return nil
	}

	emptiest := slices.MaxFunc(files, func(a, b *file) int {
		return cmp.Compare(a.droppableShare(), b.droppableShare())
	})
	total, droppable := sumGarbage(files)
	tooMuch := droppable > max(total/garbageShare, v.fileBytes)
	if tooMuch || emptiest.droppableShare() >= cheapShare {
		return v.withNeighbours(files, slices.Index(files, emptiest))
	}

	if i := slices.IndexFunc(files, func(f *file) bool { return f.LacksIndex() && !f.garbage.damaged }); i >= 0 {
		return v.withNeighbours(files, i)
	}
	return nil
}

// withNeighbours returns file i with the neighbours that are worth merging with it. Without merges, the files would
// become ever smaller and more numerous.
func (v *values) withNeighbours(files []*file, i int) []*file {
	// fullness is the part of a full file that the live records of f would take.
	fullness := func(f *file) float64 {
		extent := f.Extent()
		share := max(float64(extent.Bytes)/float64(v.fileBytes), float64(extent.Records)/maxFileRecords)
		return share * (1 - f.droppableShare())
	}

	lo, hi := i, i+1
	sum := fullness(files[i])
	take := func(f *file) bool {
		isWorthIt := !f.garbage.damaged && (fullness(f) < 1.0/maxMergedFiles || f.droppableShare() >= 0.5)
		if !isWorthIt || hi-lo == maxMergedFiles || sum+fullness(f) > 1 {
			return false
		}
		sum += fullness(f)
		return true
	}

	for lo > 0 && take(files[lo-1]) {
		lo--
	}
	for hi < len(files) && take(files[hi]) {
		hi++
	}
	return files[lo:hi]
}

// removeRetired removes the retired files that nothing needs any more. It flushes first, because the durable state
// refers to them until then. It also performs a requested flush.
func (v *values) removeRetired(ctx context.Context) (err error) {
	c := &v.collector
	c.mu.Lock()
	retired := c.retired
	c.retired = nil
	c.mu.Unlock()

	needsFlush := slices.ContainsFunc(retired, func(r retiredFiles) bool { return !r.durable })
	if c.flushRequested.Swap(false) || needsFlush {
		err = v.flush(ctx)
	}
	flushed := err == nil

	var kept []retiredFiles
	for _, r := range retired {
		r.durable = r.durable || flushed
		if !r.durable || v.hasSnapshots(r.droppedSet) {
			kept = append(kept, r)
			continue
		}

		for _, f := range r.files {
			err = errors.Join(err, v.cache.Remove(f.File))
			c.retiredBytes.Add(-f.Extent().Bytes)
		}
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	c.retired = append(c.retired, kept...)
	return err
}

// flush makes all commits durable, unless ctx ends first.
func (v *values) flush(ctx context.Context) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	flushed, err := v.db.AsyncFlush()
	if err != nil {
		return err
	}

	select {
	case <-flushed:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// oldestSnapshotLocked returns the oldest open snapshot that may read f, or nil. A long read thus holds back only the
// files that existed when it began.
func (v *values) oldestSnapshotLocked(set *fileSet, f *file) *snapshot {
	for e := v.snapshots.open.Front(); e != nil; e = e.Next() {
		if s := e.Value.(*snapshot); s.set == set && bytes.Compare(s.end, f.Extent().First) >= 0 {
			return s
		}
	}
	return nil
}

// hasSnapshots reports whether an open snapshot reads set.
func (v *values) hasSnapshots(set *fileSet) bool {
	v.snapshots.Lock()
	defer v.snapshots.Unlock()

	for e := v.snapshots.open.Front(); e != nil; e = e.Next() {
		if e.Value.(*snapshot).set == set {
			return true
		}
	}
	return false
}
