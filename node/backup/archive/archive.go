// Package archive uploads a cluster's changes to a backup location every few seconds, which enables point-in-time
// recovery to any second or revision. Each upload is a delta. A restore loads a backup, called the base, and replays
// the later deltas. Package format defines the stored objects.
//
// Every member records a mark at the start of each second. A mark is the current time together with the revision from a
// linearizable read. Only the leader uploads. It reads the events from the store's history, and holds one delta in
// memory at a time. A leader that stops or steps down uploads once more, because it may have no successor. Any other
// member that stops does the same (stop.go).
//
// A new leader lists the location, and continues after the last delta that is part of its own history. If the location
// contains a different history of the cluster, for example after a rollback, the leader starts a new branch (see
// package catalog). It repeats the listing periodically to detect lost objects, and verifies each object that the
// newest state needs once.
//
// The leader takes a backup whenever its deltas do not connect to an intact backup. It also takes a backup when the
// deltas have outgrown the newest backup, which bounds the restore time. If the cluster owns the location
// (owner.go), the leader deletes the part of the archive that is older than its period. Policy defines the thresholds.
//
// Client writes never wait for the archive. If the location fails or cannot keep up, the status and the log report the
// problem. Every member retains compacted history until it is archived, up to a size limit. If that limit is exceeded,
// or if a revision is too large for a delta (maxCompressedBytes), the archive gets a gap and continues from a new
// backup.
package archive

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-logr/logr"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/disk/extsort"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/wait"
)

// Config configures a member's Archiver.
type Config struct {
	// Location is the backup location (see package objectstore). "" disables the archive.
	Location string
	// Recipients are the public keys to which deltas and backups are encrypted.
	Recipients []string
	// SigningKeyFile is the path of the private key that signs deltas and backups. "" disables signing.
	SigningKeyFile string
	// Interval is the time between uploads. A compaction triggers an earlier upload.
	Interval time.Duration
	// Policy defaults to DefaultPolicy if it is zero.
	Policy Policy
}

// Member provides the Archiver's access to the member that it runs in.
type Member struct {
	// Name and Program are recorded in backups.
	Name, Program string
	// Store must have been opened with kv.Options.RetainHistory. Purge asks the store to purge the compacted history
	// that is no longer retained.
	Store *kv.Store
	Purge func()
	// RetainBytes returns how much compacted history the disk currently has room for.
	RetainBytes func() int64
	// QuotaBytes is the Store.DataBytes at which the member rejects writes. There is no quota unless it is positive.
	QuotaBytes int64
	// Reserve reserves the memory for a backup, and returns how much of it may be used for sorting.
	Reserve func(context.Context) (sortBytes int, release func(), err error)
	// Scratch is the disk space for sorting. It may be nil.
	Scratch *extsort.Scratch

	// Barrier waits until the store has applied everything that was committed before the call.
	Barrier func(context.Context) error
	// LeaderTerm returns the current term if the member is the leader, and 0 otherwise.
	LeaderTerm func() uint64
	// HasLeader reports whether the member is the leader or follows a leader.
	HasLeader func() bool
	// Failed reports whether the member is stopping because of an error, in which case its store may be damaged.
	Failed func() bool
	// Cluster returns the cluster ID.
	Cluster func() string
	// Abandoned is copied to format.Manifest.Abandoned.
	Abandoned []string

	// Clock returns the wall-clock time, which may jump. It is not used to measure intervals.
	Clock func() time.Time
	// DoubtsClock, unless it is nil, reports whether Clock may currently be wrong. No mark is recorded while it does.
	DoubtsClock func() bool
	// OpenLocation is objectstore.Open, except in tests.
	OpenLocation func(location string) (objectstore.Store, error)
	Log          logr.Logger
}

// leadershipInterval is how often Run checks whether the member has become the leader.
const leadershipInterval = 200 * time.Millisecond

// Archiver runs the archive on one member.
type Archiver struct {
	cfg    Config
	member Member
	// marks holds the recent marks until they are uploaded.
	marks markLog
	// retention keeps unarchived history in the store.
	retention retention
	// boundary makes a delta end at the revision of a backup.
	boundary boundary
	// verdicts caches which objects have been verified.
	verdicts catalog.Verdicts
	// end describes where the archive ends. A member without a leader reads that from the location itself (see
	// readEnd).
	end atomic.Pointer[admin.ArchiveEnd]
	// claimed is the number of the last ownership record that an uploader has seen.
	claimed atomic.Int64
	// handedOver is the kv.Standby.Requests at which the cluster, closed to clients, has found another owner.
	handedOver atomic.Uint64

	mu struct {
		sync.Mutex
		term   uint64 // the term in which report was published
		report archiveState
		// markingSince is the time of the first report in term, or of the last report as a standby.
		markingSince time.Time
		// pruneProblem is the error message from the last pruning attempt, or "".
		pruneProblem string
	}
}

// archiveState is the archive status that the leader reports.
type archiveState struct {
	admin.Archive
	// untilRecorded is Archive.Until, the time of the newest archived mark, on the monotonic clock. It is zero unless
	// this process recorded that mark.
	untilRecorded time.Time
	// pruneFrom is the newest automatic backup if the archive has outgrown its period, and nil otherwise.
	pruneFrom *format.Manifest
}

// New returns an Archiver for the member, or nil if the archive is disabled.
func New(cfg Config, m Member) *Archiver {
	if cfg.Location == "" {
		return nil
	}

	cfg.Policy = cmp.Or(cfg.Policy, DefaultPolicy())
	return &Archiver{
		cfg:       cfg,
		member:    m,
		retention: retention{member: m, uploadWanted: make(chan struct{}, 1)},
		boundary:  boundary{store: m.Store},
	}
}

// Run records marks, and uploads deltas while the member is the leader. It returns after ctx is done and the last
// changes have been uploaded. It does nothing if a is nil.
func (a *Archiver) Run(ctx context.Context) {
	if a == nil {
		return
	}

	var background sync.WaitGroup
	background.Go(func() { a.recordMarks(ctx) })
	background.Go(func() { a.retention.enforceBound(ctx) })
	background.Go(func() { a.pruneRegularly(ctx) })
	background.Go(func() { a.readEndWhileLeaderless(ctx) })

	var nextLookup time.Time
	var last *uploader
	for wait.Sleep(ctx, leadershipInterval) == nil {
		term := a.member.LeaderTerm()
		a.releaseUnarchivedHistory()
		switch {
		case !a.archives():
		case term != 0:
			last = a.lead(ctx, term)
		// A follower must find out how far the leader has archived before it can purge compacted history.
		case a.retention.holdsHistory() && time.Now().After(nextLookup):
			nextLookup = a.lookUpArchived(ctx)
		}
	}

	if err := a.uploadAtStop(ctx, last); err != nil {
		a.member.Log.Error(err, "cannot confirm that the last changes are archived; "+
			"the next leader will archive any that are missing")
	}
	background.Wait() // not deferred, because a panic would then block here until ctx is done
}

// lead uploads deltas until the member's leadership in term ends or ctx is done, and then uploads once more. It returns
// the uploader, so that uploadAtStop can continue from its position.
func (a *Archiver) lead(ctx context.Context, term uint64) *uploader {
	u := &uploader{Archiver: a, term: term, adopted: a.member.Store.Standby().Adopted}
	watching, stopWatching := context.WithCancel(ctx)
	ownerChanged := make(chan struct{}, 1)
	var watcher sync.WaitGroup
	watcher.Go(func() { a.watchOwner(watching, ownerChanged) })

	for ctx.Err() == nil && u.leads() {
		next := time.NewTimer(a.cfg.Interval)
		u.iterate(ctx)

		select {
		// A backup that was running in the background has ended.
		case result := <-u.base.result:
			u.backupEnded(result)
		case <-ownerChanged:
			u.nextClaim = time.Time{}
		case <-next.C:
		case <-a.retention.uploadWanted:
		case <-ctx.Done():
		}
		next.Stop()
	}
	stopWatching()
	watcher.Wait()

	if err := u.finish(ctx); err != nil {
		a.member.Log.Error(err, "cannot archive the last changes; the next leader will archive them",
			"archived", int64(u.revision))
	}
	u.verification.stop()
	return u
}

// openRepository opens the backup location. It reloads the CA and the signing key each time, so that rotated files take
// effect.
func (a *Archiver) openRepository() (catalog.Repository, error) {
	store, err := a.member.OpenLocation(a.cfg.Location)
	if err != nil {
		return catalog.Repository{}, err
	}

	r := catalog.Repository{Store: store, Keys: format.Keys{Recipients: a.cfg.Recipients}, Clock: a.member.Clock}
	err = r.Keys.ReadSigningKey(a.cfg.SigningKeyFile)
	return r, err
}

// publish stores the state that Status returns, and logs when a problem starts or ends.
func (a *Archiver) publish(term uint64, r archiveState) {
	a.mu.Lock()
	before := a.mu.report
	if a.mu.term != term || a.member.Store.IsStandby() {
		a.mu.markingSince = time.Now()
	}
	a.mu.term = term
	a.mu.report = r
	a.mu.Unlock()

	switch {
	case r.Problem != "" && before.Problem == "":
		a.member.Log.Error(errors.New(r.Problem), "cannot archive changes, retrying")
	case r.Problem == "" && before.Problem != "":
		a.member.Log.Info("archiving changes again", "revision", r.Revision)
	}
}

// Status returns the archive status. It returns nil unless the member is the leader and has attempted an upload.
func (a *Archiver) Status() *admin.Archive {
	if a == nil {
		return nil
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	if a.mu.term == 0 || a.mu.term != a.member.LeaderTerm() || !a.archives() {
		return nil
	}

	r := a.mu.report
	r.PruneProblem = a.mu.pruneProblem
	switch {
	case !r.untilRecorded.IsZero():
		r.RPOSeconds = time.Since(r.untilRecorded).Seconds()
	case !r.Until.IsZero():
		r.RPOSeconds = max(a.member.Clock().Sub(r.Until).Seconds(), 0)
	}

	if r.Problem == "" && !r.NeedsBackup {
		lag := time.Duration(r.RPOSeconds * float64(time.Second))
		r.Problem = lagProblem(lag, time.Since(a.mu.markingSince), a.cfg.Interval)
	}
	return &r.Archive
}
