package archive

import (
	"context"
	"slices"
	"sync"
	"time"

	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/logging"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/store/mvcc"
	"raftsman.dev/node/wait"
)

const (
	// boundInterval is how often the size of the retained history is checked.
	boundInterval = 5 * time.Second
	// quotaInterval is how often the data is compared with the quota, which takes no read.
	quotaInterval = time.Second
)

// retention prevents the store from purging compacted history that has not been archived yet, up to a size limit. A
// compaction only hides old revisions from clients. The purge, which follows later, deletes them from disk. The archive
// is the continuous backup to which the leader uploads all changes. Followers retain history too, because any of them
// could become the next leader.
//
// For example, with the archive at revision 100 and a compaction at revision 151:
//
//	up to 100     released: the store is allowed to purge it
//	101 to 150    retained only for the archive; this part counts towards the limit
//	from 151      not compacted, so the store keeps it anyway
//
// If the middle part exceeds the limit, it is abandoned: it is released too, and the archive gets a gap.
type retention struct {
	member Member
	// uploadWanted signals the uploader to upload immediately instead of waiting for its interval.
	uploadWanted chan struct{}
	// measured holds the sizes of the middle part, oldest first. Only enforceBound's goroutine uses it.
	measured []span

	mu sync.Mutex
	// archived is the newest revision that is known to be archived. abandoned is the revision up to which the history
	// was released without being archived, because it exceeded the limit.
	archived, abandoned kv.Revision
}

// setArchived allows the store to purge the history up to the given revision.
func (r *retention) setArchived(revision kv.Revision) { r.update(func() { r.archived = revision }) }

// requestUpload makes the uploader act without waiting for its interval. It does not block.
func (r *retention) requestUpload() {
	select {
	case r.uploadWanted <- struct{}{}:
	default:
	}
}

// update runs change under the lock, passes the new limit to the store, and triggers a purge if one is needed.
func (r *retention) update(change func()) {
	r.mu.Lock()
	change()
	r.member.Store.RetainAfter(max(r.archived, r.abandoned))
	r.mu.Unlock()

	if !r.member.Store.Purged() {
		r.member.Purge()
	}
}

// released returns the revision up to which the history may be purged.
func (r *retention) released() kv.Revision {
	r.mu.Lock()
	defer r.mu.Unlock()
	return max(r.archived, r.abandoned)
}

// holdsHistory reports whether the store is keeping compacted history only for the archive. A compaction keeps its own
// revision, so only the history up to Compacted()-1 could be purged.
func (r *retention) holdsHistory() bool { return r.member.Store.Compacted()-1 > r.released() }

// span records the size of a part of the retained history, so that it is not read in every round. It covers the
// revisions (after, last], and begins where the previous span ends.
type span struct {
	after, last kv.Revision
	size        mvcc.HistorySize
}

// enforceBound abandons the retained history whenever it exceeds Member.RetainBytes, or is about to make writes fail at
// the quota, until ctx is done. Keeping a part of the history would be useless, because the archive would have a gap
// anyway.
//
// Measuring the history means reading it. Each round therefore first wakes the uploader and waits for one interval. By
// then the history has usually been archived, and nothing is left to measure.
func (r *retention) enforceBound(ctx context.Context) {
	for {
		// Read this before waiting. History that is compacted during the wait is left to the next round.
		purgeable := r.member.Store.Compacted() - 1
		if r.holdsHistory() {
			// Upload early. With a long upload interval, the history could exceed the limit no matter how fast the
			// uploads are.
			r.requestUpload()
		}
		if r.guardQuota(ctx) != nil {
			return
		}

		measuredUpTo := r.released()
		if n := len(r.measured); n > 0 {
			measuredUpTo = max(measuredUpTo, r.measured[n-1].last)
		}
		if measuredUpTo < purgeable {
			r.measured = append(r.measured, r.measure(ctx, measuredUpTo, purgeable))
		}

		bound := r.member.RetainBytes()
		r.abandonIf(ctx, func(s mvcc.HistorySize) bool { return s.Bytes() > bound }, "boundBytes", bound)
	}
}

// guardQuota waits for boundInterval. Meanwhile, it abandons the measured history if that prevents or ends a NOSPACE
// alarm. It returns the error of ctx if that ends first.
//
// The retained history is part of the data that counts towards the quota, so it needs no limit of its own there. If
// the data would reach the quota without the history too, a gap would gain nothing, and the history is kept.
func (r *retention) guardQuota(ctx context.Context) error {
	quota := r.member.QuotaBytes
	if quota <= 0 {
		return wait.Sleep(ctx, boundInterval)
	}

	for range boundInterval / quotaInterval {
		before := r.member.Store.DataBytes()
		if err := wait.Sleep(ctx, quotaInterval); err != nil {
			return err
		}

		// Look two intervals ahead: one until the next check, and one for the purge.
		used := r.member.Store.DataBytes()
		expected := used + 2*max(used-before, 0)
		if expected >= quota {
			makesRoom := func(s mvcc.HistorySize) bool { return expected-s.Replaced < quota }
			r.abandonIf(ctx, makesRoom, "quotaBytes", quota)
		}
	}
	return nil
}

// abandonIf releases all measured history that is not archived yet, if its size meets the condition. limit has the
// key-value pairs for the log.
func (r *retention) abandonIf(ctx context.Context, condition func(mvcc.HistorySize) bool, limit ...any) {
	released := r.released()
	r.measured = slices.DeleteFunc(r.measured, func(s span) bool { return s.last <= released })
	if len(r.measured) == 0 || !condition(r.measuredSize()) {
		return
	}

	// The first span may be partly archived by now. It is only worth reading again if a gap depends on it.
	if first := r.measured[0]; first.after < released {
		r.measured[0] = r.measure(ctx, released, first.last)
		if !condition(r.measuredSize()) {
			return
		}
	}

	last := r.measured[len(r.measured)-1].last
	logging.Warn(r.member.Log,
		"purging compacted history that may not be archived, because it takes too much disk space",
		append([]any{"archived", int64(released), "revision", int64(last)}, limit...)...)
	r.update(func() { r.abandoned = last })
}

func (r *retention) measuredSize() (total mvcc.HistorySize) {
	for _, s := range r.measured {
		total = total.Plus(s.size)
	}
	return total
}

// measure reads the retained history in the revision range (after, last].
func (r *retention) measure(ctx context.Context, after, last kv.Revision) span {
	view := r.member.Store.View()
	defer view.Close()

	// Errors can be ignored here. They make the result too small, and mean that the member is stopping, because the
	// store reports its own failures.
	oldest, _ := view.RetainedAfter()
	size, _ := view.MeasureHistory(ctx, max(after, oldest), last)
	return span{after: after, last: last, size: size}
}

// lookUpArchived runs on a follower. It lists the backup location to find out how far the leader has archived, and
// releases the history up to that revision. It returns the time for the next lookup.
func (a *Archiver) lookUpArchived(ctx context.Context) (next time.Time) {
	began := time.Now()
	if archived, found := a.newestArchived(ctx); found {
		a.retention.setArchived(archived)
	}

	// Pause for at least 20 times as long as the listing took, so that a slow location is not kept busy.
	const pausePerListing = 20
	return time.Now().Add(max(a.cfg.Interval, pausePerListing*time.Since(began)))
}

// newestArchived returns the last archived revision, provided that it is part of the store's history. It ignores
// errors, because the leader reports problems with the location.
func (a *Archiver) newestArchived(ctx context.Context) (_ kv.Revision, found bool) {
	repository, err := a.openRepository()
	if err != nil {
		return 0, false
	}
	c, err := repository.RecentCatalog(ctx, a.member.Cluster())
	if err != nil || len(c.Branches) == 0 {
		return 0, false
	}
	// The last branch holds the cluster's newest history.
	deltas := c.Branches[len(c.Branches)-1].Deltas
	if len(deltas) == 0 {
		return 0, false
	}

	view := a.member.Store.View()
	defer view.Close()

	// After a rollback, the same revision may stand for different writes, so compare the digests of the two histories.
	end := deltas[len(deltas)-1].End
	head, err := catalog.HeadOf(ctx, view, []int64{end.Revision})
	return kv.Revision(end.Revision), err == nil && head.Includes(end)
}
