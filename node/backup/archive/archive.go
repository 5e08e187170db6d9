// Package archive copies the changes of a cluster to a backup repository every few seconds, so that it can be restored
// to any second or revision. Package backup defines the format.
//
// Every member records a mark at the beginning of each second: the revision after a linearizable read. Only the leader
// uploads. It reads the events from the store's history, and holds one delta in memory. A leader that stops or steps
// down uploads once more, because it may have no successor. So does any other member that stops (stop.go).
//
// A new leader lists the repository, and continues after the last delta that is part of its own history. It begins a
// new branch if the repository has another history of the cluster. It repeats the listing every few minutes, to notice
// lost objects, and verifies each object that the newest state needs once. Whenever its deltas do not lead back to
// an intact backup, it takes one.
//
// The leader also takes a backup when the archive has outgrown the newest backup, which bounds the time of a restore.
// Unless the cluster has scheduled backups, it deletes the old part of the archive. Policy has the numbers.
//
// Writes never wait for the archive. If the location fails, or is slower than the writes, the status and the log say
// so. Every member keeps compacted history until it is archived, up to a bound. Beyond that bound the archive gets a
// gap, and begins again from a new backup. So it does at a revision that is too large for a delta
// (maxCompressedBytes).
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
	"raftsman.dev/node/replication/wait"
	"raftsman.dev/node/store/kv"
)

// Config configures the archive of a member.
type Config struct {
	// Location names the repository, see package objectstore; "" disables the archive.
	Location string
	// Recipients are the public keys to which deltas and backups are encrypted.
	Recipients []string
	// SigningKeyFile has the private key with which they are signed; "" signs nothing.
	SigningKeyFile string
	// Interval is the time between two uploads, unless the history is compacted meanwhile.
	Interval time.Duration
	// Policy is DefaultPolicy if it is zero.
	Policy Policy
}

// Member is what the archiver needs of its member.
type Member struct {
	// Name and Program are recorded in backups.
	Name, Program string
	// Store must have been opened with kv.Options.RetainHistory. Purge makes it purge what it no longer retains.
	Store *kv.Store
	Purge func()
	// RetainBytes returns how much compacted history the disk can keep now.
	RetainBytes func() int64
	// Reserve reserves the memory for a backup. It returns how much of it may be used for sorting.
	Reserve func(context.Context) (sortBytes int, release func(), err error)
	// Scratch is the disk space for sorting. It may be nil.
	Scratch *extsort.Scratch

	// Barrier returns once the store has everything that was committed before the call.
	Barrier func(context.Context) error
	// LeaderTerm returns the term in which the member leads, or 0.
	LeaderTerm func() uint64
	// HasLeader reports whether the member leads, or follows a leader.
	HasLeader func() bool
	// Failed reports whether the member stops because of an error. Its store may be damaged then.
	Failed func() bool
	// Cluster returns the cluster ID.
	Cluster func() string
	// Abandoned becomes format.Manifest.Abandoned.
	Abandoned []string

	// Clock returns the time of day, which may jump. Intervals do not depend on it.
	Clock func() time.Time
	// OpenLocation is objectstore.Open.
	OpenLocation func(location string) (objectstore.Store, error)
	Log          logr.Logger
}

// leadershipInterval is the time between two checks whether the member has become the leader.
const leadershipInterval = 200 * time.Millisecond

// Archiver is the archive of one member.
type Archiver struct {
	cfg       Config
	member    Member
	marks     markLog
	retention retention
	boundary  boundary
	verdicts  catalog.Verdicts
	// end is the last result of readEnd since the member has lost its leader.
	end atomic.Pointer[admin.ArchiveEnd]

	mu struct {
		sync.Mutex
		term   uint64 // in which the report was made
		report archiveState
		// pruneProblem is the error of the last pruning.
		pruneProblem string
	}
}

// archiveState is the state of the archive.
type archiveState struct {
	admin.Archive
	// untilRecorded is Until with a reading of the monotonic clock, if this process has recorded it.
	untilRecorded time.Time
}

// New returns the archiver of a member; nil if the archive is disabled.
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

// Run records marks, and uploads while the member leads. It returns when ctx ends. It does nothing on a nil Archiver.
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
		switch {
		case !a.member.Store.OpenToClients():
		case term != 0:
			last = a.lead(ctx, term)
		case a.retention.holdsHistory() && time.Now().After(nextLookup):
			nextLookup = a.lookUpArchived(ctx)
		}
	}

	if err := a.uploadAtStop(ctx, last); err != nil {
		a.member.Log.Error(err, "cannot confirm that the last changes are archived; "+
			"the next leader will archive any that are missing")
	}
	background.Wait() // not deferred: a panic would wait here until ctx ends
}

// lead uploads until the member's leadership in a term or ctx has ended, and then once more.
func (a *Archiver) lead(ctx context.Context, term uint64) *uploader {
	u := &uploader{Archiver: a, term: term}
	for ctx.Err() == nil && u.leads() {
		next := time.NewTimer(a.cfg.Interval)
		u.iterate(ctx)

		select {
		case result := <-u.base.result:
			u.backupEnded(result)
		case <-next.C:
		case <-a.retention.uploadWanted:
		case <-ctx.Done():
		}
		next.Stop()
	}

	if err := u.finish(ctx); err != nil {
		a.member.Log.Error(err, "cannot archive the last changes; the next leader will archive them",
			"archived", int64(u.revision))
	}
	u.verification.stop()
	return u
}

// openRepository opens the repository. It reads the CA and the signing key again, so that new ones take effect.
func (a *Archiver) openRepository() (catalog.Repository, error) {
	store, err := a.member.OpenLocation(a.cfg.Location)
	if err != nil {
		return catalog.Repository{}, err
	}

	r := catalog.Repository{Store: store, Keys: format.Keys{Recipients: a.cfg.Recipients}, Clock: a.member.Clock}
	err = r.Keys.ReadSigningKey(a.cfg.SigningKeyFile)
	return r, err
}

// publish makes a report the result of Status, and logs the beginning and the end of a problem.
func (a *Archiver) publish(term uint64, r archiveState) {
	a.mu.Lock()
	before := a.mu.report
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

// Status returns the state of the archive. It is nil unless the member leads and has tried to upload.
func (a *Archiver) Status() *admin.Archive {
	if a == nil {
		return nil
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	if a.mu.term == 0 || a.mu.term != a.member.LeaderTerm() {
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
	return &r.Archive
}
