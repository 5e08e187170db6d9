// Package archive copies the changes of a cluster to a backup repository every few seconds, so that it can be restored
// to any second or revision. Package backup defines the format.
//
// Every member records a mark at the beginning of each second: the revision after a linearizable read. Only the leader
// uploads. It reads the events from the store's history, so writes never wait for it, and it holds one segment in
// memory. A new leader continues after the last segment in the repository, with its own marks. If the history has been
// compacted beyond that segment, the archive begins again at the current revision, and needs a new backup. A leader
// that stops or steps down uploads once more, because it may have no successor.
package archive

import (
	"context"
	"sync"
	"time"

	"github.com/go-logr/logr"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/backup"
	"raftsman.dev/node/replication/wait"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/kv"
)

// Config configures the archive of a member.
type Config struct {
	// Location is that of the repository, see package objectstore; "" disables the archive.
	Location string
	// Recipients are the public keys to which segments are encrypted.
	Recipients []string
	// Interval is the time between two uploads.
	Interval time.Duration
}

// Member is what the archiver needs of its member.
type Member struct {
	Store *kv.Store
	// Barrier returns once the store has everything that was committed before the call.
	Barrier func(context.Context) error
	// LeaderTerm returns the term in which the member leads, or 0.
	LeaderTerm func() uint64
	// Cluster returns the cluster ID.
	Cluster func() string
	Log     logr.Logger
}

const (
	// maxMarks is how many marks a member keeps: those of six hours.
	maxMarks = 6 * 60 * 60
	// leadershipInterval is the time between two checks whether the member has become the leader.
	leadershipInterval = 200 * time.Millisecond
)

// mark is a backup.Mark in memory.
type mark struct {
	time     int64
	revision kv.Revision
	auth     *auth.State
}

// Archiver is the archive of one member.
type Archiver struct {
	cfg    Config
	member Member

	mu struct {
		sync.Mutex
		marks  []mark // sorted by time
		term   uint64 // in which status was reported
		status admin.Archive
	}
}

// New returns the archiver of a member; nil if the archive is disabled.
func New(cfg Config, m Member) *Archiver {
	if cfg.Location == "" {
		return nil
	}
	return &Archiver{cfg: cfg, member: m}
}

// Run records marks, and uploads while the member leads. It returns when ctx ends. It does nothing on a nil Archiver.
func (a *Archiver) Run(ctx context.Context) {
	if a == nil {
		return
	}

	var marking sync.WaitGroup
	defer marking.Wait()
	marking.Go(func() { a.recordMarks(ctx) })

	for wait.Sleep(ctx, leadershipInterval) == nil {
		term := a.member.LeaderTerm()
		if term != 0 && a.member.Store.OpenToClients() {
			a.lead(ctx, term)
		}
	}
}

// lead uploads until the member's leadership in a term or ctx has ended, and then once more.
func (a *Archiver) lead(ctx context.Context, term uint64) {
	u := &uploader{Archiver: a, term: term}
	for ctx.Err() == nil && u.leads() {
		began := time.Now()
		a.report(term, u.turn(ctx))
		_ = wait.Sleep(ctx, a.cfg.Interval-time.Since(began)) // the loop checks ctx
	}

	if err := u.finish(ctx); err != nil {
		a.member.Log.Info("cannot archive the last changes, the next leader will",
			"archived", u.run.Last, "problem", err.Error())
	}
}

// recordMarks records a mark at the beginning of every second, until ctx ends.
func (a *Archiver) recordMarks(ctx context.Context) {
	for {
		second := time.Now().Truncate(time.Second).Add(time.Second)
		if wait.Sleep(ctx, time.Until(second)) != nil {
			return
		}
		if a.member.Store.OpenToClients() {
			a.recordMark(ctx, second)
		}
	}
}

// recordMark records the state at a second that has just begun, unless reading it takes too long.
func (a *Archiver) recordMark(ctx context.Context, second time.Time) {
	ctx, cancel := context.WithTimeout(ctx, backup.MarkTolerance)
	defer cancel()
	if err := a.member.Barrier(ctx); err != nil {
		return
	}

	m := mark{time: second.Unix(), revision: a.member.Store.Revision(), auth: a.member.Store.Auth()}
	delay := time.Since(second)
	if delay < 0 || delay > backup.MarkTolerance {
		return
	}
	a.addMark(m)
}

// addMark appends a mark, and drops the oldest one if there are too many.
func (a *Archiver) addMark(m mark) {
	a.mu.Lock()
	defer a.mu.Unlock()

	marks := a.mu.marks
	if len(marks) >= maxMarks {
		marks = marks[1:]
	}
	clockSetBack := len(marks) > 0 && marks[len(marks)-1].time >= m.time
	if clockSetBack {
		marks = nil
	}
	a.mu.marks = append(marks, m)
}

// marks returns the marks so far. They are never modified.
func (a *Archiver) marks() []mark {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.mu.marks
}

// report publishes the state of the archive for Status, and logs its changes.
func (a *Archiver) report(term uint64, s admin.Archive) {
	a.mu.Lock()
	before := a.mu.status
	a.mu.term = term
	a.mu.status = s
	a.mu.Unlock()

	log := a.member.Log
	switch {
	case s.Problem != "" && before.Problem == "":
		log.Info("cannot archive changes, retrying", "problem", s.Problem)
	case s.Problem == "" && before.Problem != "":
		log.Info("archiving changes again", "revision", s.Revision)
	}
	if s.NeedsBackup && !before.NeedsBackup {
		log.Info("the archive cannot be restored until a new backup exists at its location", "revision", s.Revision)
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

	s := a.mu.status
	if !s.Until.IsZero() {
		s.RPOSeconds = max(time.Since(s.Until).Seconds(), 0)
	}
	return &s
}
