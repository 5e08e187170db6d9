// Package migrate copies a running etcd into the first member of a new cluster, at exactly the same revisions.
//
//  1. Check the source's members (preflight.go).
//  2. Watch all keys from the current revision on, and write the events to a file. An open watch needs no history, so no
//     compaction of the source can overtake a long copy.
//  3. Load a snapshot with its history, and then the events in the file.
//  4. Follow the watch. Compare all keys with the source, a page at a time, each at the revision that is current then.
//  5. On request, cut over: freeze the source, take its last events and its leases, and finish the member (cutover.go).
//
// The member does not run before that, so none of its leases expires: the source's expiry arrives as deletions. The only change
// to the source is the alarm that freezes it. After a failure Run removes that alarm, and the next Run begins again.
package migrate

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"path/filepath"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/backup/etcdclient"
	"raftsman.dev/node/backup/etcdfile"
	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/wait"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/kv"
)

// Config describes a migration.
type Config struct {
	Source etcdclient.Config
	Target newcluster.Target
	// CutOver reports whether the user has requested the cut-over. It takes place once all keys have been compared.
	CutOver func() bool
	// Report receives the state whenever it may have changed.
	Report func(admin.Migration)
}

const (
	// followInterval is the pause after the copy has caught up with the source.
	followInterval = 100 * time.Millisecond
	// historyPeriod is how long the copy keeps its history, at least, for watchers that resume after the cut-over.
	historyPeriod = time.Hour
)

// migration is one attempt.
type migration struct {
	Config
	client    *clientv3.Client // for all endpoints
	reachable []string         // the endpoints that have passed the pre-flight checks
	in        *newcluster.Importer
	watch     *watch
	status    admin.Migration
	frozen    bool // the source may have the alarm of this migration
	// auth are the users and roles of the newest snapshot. authStatus is what the source reported before that snapshot.
	auth       *auth.State
	authStatus authStatus
}

// Run makes one attempt, and returns the revision at which the source is frozen and the new cluster continues. It waits for a source
// that is temporarily unavailable once the snapshot is loaded. The error matches datadir.ErrImported if an earlier Run has finished.
func Run(ctx context.Context, cfg Config) (revision int64, err error) {
	cfg.Target.Cluster = cmp.Or(cfg.Target.Cluster, raft.ClusterID(datadir.RandomID()))
	m := &migration{Config: cfg}
	m.enter(admin.MigrationChecking)
	_, err = newcluster.Import(cfg.Target, func(in *newcluster.Importer) error {
		m.in = in
		return m.fill(ctx)
	})
	if m.client != nil {
		defer m.client.Close()
	}
	if err != nil && m.frozen {
		err = m.abort(ctx, err)
	}
	return m.status.Revision, err
}

// fill runs all steps. The source may be frozen when it returns an error.
func (m *migration) fill(ctx context.Context) error {
	steps, cancel := context.WithCancel(ctx) // ends the watch
	defer cancel()
	for _, step := range []func(context.Context) error{m.preflight, m.copy, m.follow, m.cutOver} {
		switch err := step(steps); {
		case err != nil && ctx.Err() != nil:
			return fmt.Errorf("the migration was interrupted (%w): run the migration again", context.Cause(ctx))
		case err != nil:
			return err
		}
	}
	return nil
}

// abort unfreezes the source after a failure, unless the member can start: two clusters would accept writes then. Only the data
// directory shows that, because a write that has failed may have taken effect.
func (m *migration) abort(ctx context.Context, cause error) error {
	_, err := newcluster.Import(m.Target, func(*newcluster.Importer) error { return cause })
	if errors.Is(err, datadir.ErrImported) {
		return fmt.Errorf("%w; the copy is nevertheless complete, and the source is frozen: check the disk, and start the member", cause)
	}
	if err := m.unfreeze(ctx); err != nil {
		return fmt.Errorf("%w; %w", cause, err)
	}
	return cause
}

func (m *migration) enter(phase admin.MigrationPhase) {
	m.status.Phase = phase
	m.Report(m.status)
}

// copy loads the snapshot, and the events that have arrived meanwhile.
func (m *migration) copy(ctx context.Context) error {
	m.enter(admin.MigrationCopying)
	m.watch = &watch{ctx: ctx, client: m.client}
	if err := m.watch.begin(ctx); err != nil {
		return err
	}
	spool, err := os.Create(filepath.Join(m.in.Scratch, "events"))
	if err != nil {
		return err
	}
	defer os.Remove(spool.Name())
	defer spool.Close()
	loading, loaded := context.WithCancelCause(ctx)
	spooled := make(chan error, 1)
	go func() {
		err := m.watch.spool(loading, spool)
		loaded(err) // an error ends the snapshot, too
		spooled <- err
	}()
	err = m.loadSnapshot(loading)
	loaded(nil)
	if err := cmp.Or(<-spooled, err); err != nil {
		return err
	}
	if _, err := spool.Seek(0, io.SeekStart); err != nil {
		return err
	}
	return m.replay(ctx, etcdfile.ReadEvents(bufio.NewReader(spool)))
}

func (m *migration) loadSnapshot(ctx context.Context) error {
	return m.withSnapshot(ctx, func(file *etcdfile.File) error {
		if err := m.in.Load(file.Contents); err != nil {
			return err
		}
		if err := m.replay(ctx, file.Events()); err != nil {
			return err
		}
		if m.in.Revision() != file.Head {
			return fmt.Errorf("the history in the snapshot ends at revision %d, not at %d: compact the source", m.in.Revision(), file.Head)
		}
		return nil
	})
}

// withSnapshot downloads a snapshot, takes its users and roles, and passes it to use.
func (m *migration) withSnapshot(ctx context.Context, use func(*etcdfile.File) error) error {
	status, err := m.readAuthStatus(ctx)
	if err != nil {
		return err
	}
	path := filepath.Join(m.in.Scratch, "snapshot.db")
	defer os.Remove(path)
	if err := m.download(ctx, path); err != nil {
		return fmt.Errorf("download a snapshot of the source: %w", err)
	}
	file, err := etcdfile.OpenWithHistory(path)
	if err != nil {
		return err
	}
	defer file.Close()
	m.auth, m.authStatus = file.Contents.Auth, status
	return use(file)
}

func (m *migration) download(ctx context.Context, path string) error {
	member, err := m.currentMember(ctx)
	if err != nil {
		return err
	}
	defer member.Close()
	snapshot, err := etcdclient.OpenSnapshot(ctx, member)
	if err != nil {
		return fmt.Errorf("%w; %w", err, errUnavailable)
	}
	if err := m.in.Require(snapshot.Bytes()); err != nil {
		return err
	}
	file, err := os.Create(path)
	if err != nil {
		return err
	}
	m.status.SnapshotBytes, m.status.CopiedBytes = snapshot.Bytes(), 0
	for err == nil {
		var n int64
		n, err = io.CopyN(file, snapshot, 4<<20)
		m.status.CopiedBytes += n
		m.Report(m.status)
	}
	var diskErr *os.PathError
	switch {
	case err == io.EOF:
		err = nil
	case !errors.As(err, &diskErr):
		err = fmt.Errorf("%w; %w", err, errUnavailable)
	}
	return errors.Join(err, file.Close())
}

// replay applies events that end with a complete revision.
func (m *migration) replay(ctx context.Context, events iter.Seq2[kv.KeyValue, error]) error {
	for e, err := range events {
		if err = errors.Join(err, ctx.Err()); err == nil {
			err = m.in.Replay(e)
		}
		if err != nil {
			return err
		}
	}
	err := m.in.Commit()
	m.status.Revision = int64(m.in.Revision())
	return err
}

// follow applies the source's events and compares the keys, until both are done and the cut-over is requested.
func (m *migration) follow(ctx context.Context) error {
	m.enter(admin.MigrationComparing)
	var c comparison
	compactAt, since := m.in.Revision(), time.Now()
	for {
		err := m.catchUp(ctx)
		if err == nil && !c.done {
			err = m.comparePage(ctx, &c)
		}
		if err == nil && time.Since(since) > historyPeriod {
			err = m.in.Compact(compactAt)
			compactAt, since = m.in.Revision(), time.Now()
		}
		switch m.status.Problem = ""; {
		case ctx.Err() != nil:
			return ctx.Err()
		case errors.Is(err, errUnavailable):
			m.status.Problem = err.Error()
		case err != nil:
			return err
		case c.done && m.CutOver():
			return nil
		case c.done:
			m.status.Phase = admin.MigrationFollowing
		}
		if m.Report(m.status); c.done || err != nil {
			_ = wait.Sleep(ctx, followInterval)
		}
	}
}

// catchUp applies all events up to the source's current revision.
func (m *migration) catchUp(ctx context.Context) error {
	head, err := m.head(ctx)
	if err != nil {
		return err
	}
	if head < int64(m.in.Revision()) {
		return fmt.Errorf("the source has gone back from revision %d to %d: it was restored or replaced", m.in.Revision(), head)
	}
	m.status.SourceRevision = head
	for int64(m.in.Revision()) < head {
		waiting, cancel := context.WithTimeout(ctx, etcdclient.RequestTimeout)
		events, err := m.watch.next(waiting)
		cancel()
		if err == nil { // the watch does not deliver these events again, so a time limit must not interrupt them
			err = m.replay(context.WithoutCancel(ctx), events)
		}
		if err != nil {
			return err
		}
	}
	m.status.SourceRevision = m.status.Revision
	return nil
}
