package archive

import (
	"context"
	"errors"
	"time"

	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/logging"
	"raftsman.dev/node/replication/wait"
)

// Policy says when the leader takes backups, and how long it keeps them.
type Policy struct {
	// A backup is due when the events after the newest backup exceed both ReplayFactor times its size and
	// MinReplayBytes. All sizes are without compression.
	ReplayFactor   int64
	MinReplayBytes int64
	// A backup is also due when more than MaxReplayDeltas deltas follow the newest backup. That bounds the requests
	// of a restore and the memory of a listing.
	MaxReplayDeltas int
	// KeepFor is how long a state stays restorable if the cluster has no scheduled backups.
	KeepFor       time.Duration
	PruneInterval time.Duration
}

// DefaultPolicy returns the policy that docs/concepts/backups.md describes.
func DefaultPolicy() Policy {
	return Policy{
		// The backups of a store that does not grow add at most half to the size of the archive.
		ReplayFactor: 2,
		// Otherwise a small, busy store would be backed up every few seconds.
		MinReplayBytes: 256 << 20,
		// With the default interval, a cluster with a daily backup stays below this.
		MaxReplayDeltas: 20_000,
		// A week is promised. The further day lets a restore of its first second finish.
		KeepFor:       (7 + 1) * 24 * time.Hour,
		PruneInterval: time.Hour,
	}
}

// isTooLong reports whether a replay makes a backup due.
func (p Policy) isTooLong(r catalog.Replay) bool {
	return r.Deltas > p.MaxReplayDeltas || r.Bytes > max(p.ReplayFactor*r.Base.SnapshotBytes, p.MinReplayBytes)
}

// needsBackupToPrune reports whether the leaders have taken no backup of a branch for KeepFor, because it has few
// writes or frequent manual backups. Its archive can be pruned only up to such a backup. b must have some backup.
func (p Policy) needsBackupToPrune(b *catalog.Branch, now time.Time) bool {
	last := b.OwnBackups()[0]
	if own := b.ArchiveBackups(); len(own) > 0 {
		last = own[len(own)-1]
	}
	return now.Sub(last.Finished) > p.KeepFor
}

// pruneVerdicts are the verdicts of pruning. The uploader's verdict on a backup is a week old when a deletion relies on
// it, so pruning verifies the backup again. It keeps its verdicts only so that a damaged backup, or credentials that
// may not delete, do not cost a download in every attempt.
type pruneVerdicts struct {
	verdicts *catalog.Verdicts
	expiry   time.Time
}

// pruneVerdictLifetime is the age of the oldest verdict on which a deletion may rely.
const pruneVerdictLifetime = 24 * time.Hour

func (v *pruneVerdicts) current() *catalog.Verdicts {
	if time.Now().After(v.expiry) {
		v.verdicts = &catalog.Verdicts{}
		v.expiry = time.Now().Add(pruneVerdictLifetime)
	}
	return v.verdicts
}

// pruneRegularly prunes whenever the member leads, until ctx ends. It runs beside the uploads and the backups, so that
// neither waits for thousands of deletions, or fails with them.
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

func (a *Archiver) pruneIfLeader(ctx context.Context, verdicts *pruneVerdicts) error {
	if status := a.Status(); status == nil || status.Schedule != "" {
		return nil
	}
	repository, err := a.openRepository()
	if err != nil {
		return err
	}

	repository.Verdicts = verdicts.current()
	pruned, err := repository.PruneArchive(ctx, a.member.Cluster(), a.cfg.Policy.KeepFor)
	interrupted := err != nil && !errors.Is(err, objectstore.ErrInaccessible)
	if interrupted { // the failure of the location may have harmed its objects
		*verdicts = pruneVerdicts{}
	}

	if len(pruned.Damaged) > 0 {
		logging.Warn(a.member.Log, "backups are damaged, keeping older ones: check the backup storage",
			"backup", pruned.Damaged[0], "backups", len(pruned.Damaged))
	}
	if len(pruned.Backups)+pruned.Deltas > 0 {
		a.member.Log.Info("deleted the old part of the archive",
			"backups", len(pruned.Backups), "deltas", pruned.Deltas)
	}
	return err
}
