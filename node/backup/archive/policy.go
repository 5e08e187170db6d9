package archive

import (
	"context"
	"errors"
	"slices"
	"time"

	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/backup/prune"
	"raftsman.dev/node/wait"
)

// Policy determines when the leader takes automatic backups, and how long it keeps them. A restore must replay all
// deltas since the last backup, so new backups bound the restore time.
type Policy struct {
	// A backup is due when the size of the events since the newest backup exceeds both MinReplayBytes and ReplayFactor
	// times the backup's size. All sizes are uncompressed.
	ReplayFactor   int64
	MinReplayBytes int64
	// A backup is also due when more than MaxReplayDeltas deltas follow the newest backup. This bounds the number of
	// requests in a restore, and the memory for a listing.
	MaxReplayDeltas int
	// KeepFor is how long a state remains restorable at least, if the cluster has no scheduled backups.
	KeepFor       time.Duration
	PruneInterval time.Duration
}

// DefaultPolicy returns the policy that docs/guides/backup.md describes.
func DefaultPolicy() Policy {
	return Policy{
		// If the store does not grow, the backups add at most 50% to the size of the archive.
		ReplayFactor: 2,
		// Without a minimum, a small but busy store would be backed up every few seconds.
		MinReplayBytes: 256 << 20,
		// With the default upload interval, a cluster with a daily backup stays below this limit.
		MaxReplayDeltas: 20_000,
		// The documentation promises a week. The extra day lets a restore of the oldest second finish.
		KeepFor:       (7 + 1) * 24 * time.Hour,
		PruneInterval: time.Hour,
	}
}

// isTooLong reports whether the replay is long enough that a backup is due.
func (p Policy) isTooLong(r catalog.Replay) bool {
	return r.Deltas > p.MaxReplayDeltas || r.Bytes > max(p.ReplayFactor*r.Base.SnapshotBytes, p.MinReplayBytes)
}

// planPruning determines from a listing whether the leader prunes the branch b, which is nil if it is new. It prunes
// unless a schedule keeps the archive within its period.
//
// The archive can only be pruned up to an automatic backup, and a branch with few writes or frequent other backups may
// never get one. The leader then takes one after each Policy.KeepFor.
func (u *uploader) planPruning(c *catalog.Catalog, b *catalog.Branch) {
	period, isBounded := c.ArchivePeriod(u.cfg.Policy.KeepFor)
	hasSchedule := c.Schedule() != ""
	u.status.SchedulesHaveLimits = hasSchedule && isBounded
	u.status.pruneFrom = nil
	u.base.neededToPrune = false
	owner := u.status.Ownership.Owner
	if b == nil || len(b.OwnBackups()) == 0 || (owner != "" && owner != c.Cluster) {
		return
	}

	now := u.member.Clock()
	holdsOldArchive := func(m format.Manifest) bool { return m.Schedule != "" && now.Sub(m.Finished) > period }
	if hasSchedule && (!isBounded || !slices.ContainsFunc(b.Backups, holdsOldArchive)) {
		return
	}

	last := b.OwnBackups()[0]
	if automatic := b.ArchiveBackups(); len(automatic) > 0 {
		last = automatic[len(automatic)-1]
		u.status.pruneFrom = &last
	}
	u.base.neededToPrune = now.Sub(last.Finished) > u.cfg.Policy.KeepFor
}

// pruneVerdicts caches the results of verifying backups during pruning. Before pruning deletes older data, it downloads
// and verifies the backup that remains. Without a cache, every attempt would repeat that download if a backup is
// damaged, or if the credentials do not permit deletion.
//
// The uploader has its own cache. Pruning must not use it, because its result for a backup is a week old by the time a
// deletion relies on that backup.
type pruneVerdicts struct {
	verdicts *catalog.Verdicts
	expiry   time.Time
}

// pruneVerdictLifetime is the maximum age of a verification result that a deletion may rely on.
const pruneVerdictLifetime = 24 * time.Hour

func (v *pruneVerdicts) current() *catalog.Verdicts {
	if time.Now().After(v.expiry) {
		v.verdicts = &catalog.Verdicts{}
		v.expiry = time.Now().Add(pruneVerdictLifetime)
	}
	return v.verdicts
}

// pruneRegularly prunes the archive periodically while the member is the leader, until ctx is done. It runs in its own
// goroutine, so that uploads and backups neither wait for thousands of deletions nor fail with them.
func (a *Archiver) pruneRegularly(ctx context.Context) {
	var verdicts pruneVerdicts
	for wait.Sleep(ctx, a.cfg.Policy.PruneInterval) == nil {
		problem := ""
		if err := a.pruneIfLeader(ctx, &verdicts); err != nil && ctx.Err() == nil {
			a.member.Log.Error(err, "cannot delete the old part of the archive, retrying later")
			problem = err.Error()
		}

		a.mu.Lock()
		a.mu.pruneProblem = problem
		a.mu.Unlock()
	}
}

// pruneFrom returns archiveState.pruneFrom if the member is the leader, and nil otherwise.
func (a *Archiver) pruneFrom() *format.Manifest {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.mu.term != a.member.LeaderTerm() || !a.archives() {
		return nil
	}
	return a.mu.report.pruneFrom
}

// pruneIfLeader returns an error if pruning fails, or if it finds a damaged backup.
func (a *Archiver) pruneIfLeader(ctx context.Context, verdicts *pruneVerdicts) error {
	newest := a.pruneFrom()
	if newest == nil {
		return nil
	}
	repository, err := a.openRepository()
	if err != nil {
		return err
	}

	repository.Verdicts = verdicts.current()
	pruned, err := prune.Apply(ctx, repository, *newest, prune.Keep{MaxAge: a.cfg.Policy.KeepFor})
	interrupted := err != nil && !errors.Is(err, objectstore.ErrInaccessible)
	if interrupted { // the failure may have damaged objects, so verify them again
		*verdicts = pruneVerdicts{}
	}

	if len(pruned.Backups)+pruned.Deltas > 0 {
		a.member.Log.Info("deleted the old part of the archive",
			"backups", len(pruned.Backups), "deltas", pruned.Deltas)
	}
	if err == nil && pruned.HasProblems() {
		return errors.New(pruned.Describe(repository, nil))
	}
	return err
}
