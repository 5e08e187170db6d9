package archive

import (
	"context"
	"slices"
	"sync"
	"time"

	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/logging"
	"raftsman.dev/node/replication/wait"
	"raftsman.dev/node/store/kv"
)

// boundInterval is the time between two checks of the retained history's size. A compaction is measured only at the
// second check after it. By then it is usually known to be archived, and need not be read.
const boundInterval = 5 * time.Second

// retention keeps the store from purging compacted history that is not archived yet. Followers do that too, because
// each of them may be the next leader.
type retention struct {
	member Member
	// uploadWanted has a value if the uploader must not wait for its interval.
	uploadWanted chan struct{}

	mu sync.Mutex
	// archived is the newest revision that is known to be archived, and abandoned the one up to which the history was
	// given up.
	archived, abandoned kv.Revision
}

// setArchived releases the history up to a revision.
func (r *retention) setArchived(revision kv.Revision) { r.update(func() { r.archived = revision }) }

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

// holdsHistory reports whether the store could purge more.
func (r *retention) holdsHistory() bool { return r.member.Store.Compacted()-1 > r.released() }

// span is a part of the retained history.
type span struct {
	last  kv.Revision
	bytes int64
}

// enforceBound gives up the retained history whenever it exceeds the bound, until ctx ends. Keeping only a part would
// not prevent the gap.
func (r *retention) enforceBound(ctx context.Context) {
	var measured []span
	for {
		purgeable := r.member.Store.Compacted() - 1
		if r.holdsHistory() { // the writes of a long interval may exceed the bound, however fast the location is
			select {
			case r.uploadWanted <- struct{}{}:
			default:
			}
		}
		if wait.Sleep(ctx, boundInterval) != nil {
			return
		}

		released := r.released()
		measured = slices.DeleteFunc(measured, func(s span) bool { return s.last <= released })
		if purgeable <= released {
			continue
		}

		bound := r.member.RetainBytes()
		room := bound
		after := released
		for _, s := range measured {
			room -= s.bytes
			after = s.last
		}
		if after < purgeable {
			more := span{last: purgeable, bytes: r.measure(ctx, after, purgeable, room)}
			measured = append(measured, more)
			room -= more.bytes
		}

		if room < 0 {
			logging.Warn(r.member.Log,
				"purging compacted history that may not be archived, because it takes too much disk space",
				"archived", int64(released), "revision", int64(purgeable), "boundBytes", bound)
			r.update(func() { r.abandoned = purgeable })
		}
	}
}

// eventOverhead is about how many bytes an event takes besides its key and value.
const eventOverhead = 32

// measure returns the size of the retained events between two revisions. It stops counting beyond a limit.
func (r *retention) measure(ctx context.Context, after, last kv.Revision, limit int64) (bytes int64) {
	view := r.member.Store.View()
	defer view.Close()

	// The store reports its own failures, and then the member stops.
	oldest, _ := view.RetainedAfter()
	_ = view.RetainedEvents(max(after, oldest), func(e kv.Event) bool {
		if e.KV.ModRevision > last {
			return false
		}
		bytes += int64(len(e.KV.Key)+len(e.KV.Value)) + eventOverhead
		return bytes <= limit && ctx.Err() == nil
	})
	return bytes
}

// lookUpArchived finds out on a follower how far the leader has archived. It returns when to do that again.
func (a *Archiver) lookUpArchived(ctx context.Context) (next time.Time) {
	began := time.Now()
	if archived, found := a.newestArchived(ctx); found {
		a.retention.setArchived(archived)
	}

	const pausePerListing = 20
	return time.Now().Add(max(a.cfg.Interval, pausePerListing*time.Since(began)))
}

// newestArchived returns the end of the archive if that is part of the store's history. The leader reports why the
// repository cannot be read.
func (a *Archiver) newestArchived(ctx context.Context) (_ kv.Revision, found bool) {
	repository, err := a.openRepository()
	if err != nil {
		return 0, false
	}
	c, err := repository.RecentCatalog(ctx, a.member.Cluster())
	if err != nil || len(c.Branches) == 0 {
		return 0, false
	}
	deltas := c.Branches[len(c.Branches)-1].Deltas
	if len(deltas) == 0 {
		return 0, false
	}

	view := a.member.Store.View()
	defer view.Close()

	end := deltas[len(deltas)-1].End
	head, err := catalog.HeadOf(ctx, view, []int64{end.Revision})
	return kv.Revision(end.Revision), err == nil && head.Includes(end)
}
