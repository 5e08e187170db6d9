// Package migrate copies a running etcd or Raftsman into the first member of a new cluster, at the same revisions.
//
//  1. Check the source's members (preflight.go, bypass.go).
//  2. Watch all keys from the current revision on, and write the events to a file. An open watch needs no history, so
//     no compaction of the source can overtake a long copy.
//  3. Load a snapshot with its history, and then the events in the file. A snapshot of Raftsman has no history.
//  4. Follow the watch. Compare all keys with the source, a page at a time, each at the revision that is current then.
//  5. On request, cut over: freeze the source, take its last events and its leases, and finish the member (cutover.go).
//
// The member does not run before that, so none of its leases expires: the source's expiry arrives as deletions. The
// only change to the source is the alarm that freezes it. After a failure Run removes that alarm, and the next Run
// begins again. If the process dies instead, Release or the next Run removes it (unfreeze.go).
//
// A Raftsman source may have non-renewable leases from a recent restore. Its snapshot marks them, and kv.Loader keeps
// the marks.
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
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/backup/etcdclient"
	"raftsman.dev/node/backup/etcdfile"
	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/backup/progress"
	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/wait"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/store/limit"
)

// Config describes a migration.
type Config struct {
	Source etcdclient.Config
	Target newcluster.Target
	// AcceptAuthBypass permits a source that stops checking permissions once it is frozen: etcd before 3.5.36 with
	// authentication enabled.
	AcceptAuthBypass bool
	// CutOver reports whether the user has requested the cut-over. It takes place once all keys have been compared.
	CutOver func() bool
	// Report receives the state whenever it may have changed.
	Report func(admin.Migration)
	// Progress shows the steps that take long. It may be nil.
	Progress *progress.Reporter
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
	// client is connected to all endpoints of the source.
	client *clientv3.Client
	// reachable are the endpoints that have passed the pre-flight checks.
	reachable []string
	// versions are those that the members have last reported, by member ID.
	versions map[uint64]string
	in       *newcluster.Importer
	watch    *watch
	status   admin.Migration
	// frozen says that the source may have the alarm of this migration.
	frozen bool
	// settled is the time until which a request for that alarm, which has not been answered, may still take effect.
	settled time.Time
	// withoutHistory says that only the keys of the snapshot are loaded.
	withoutHistory bool
	// auth are the users and roles of the newest snapshot.
	auth *auth.State
	// authStatus is what the source reported before that snapshot.
	authStatus authStatus
}

// Run makes one attempt, and returns the revision at which the source is frozen and the new cluster continues. It waits
// for a source that is temporarily unavailable once the snapshot is loaded, also to unfreeze it after a failure.
//
// The error matches datadir.ErrImported if an earlier Run has finished, and syscall.ENOSPC if the volume is too small.
// Other errors say that the source fails a pre-flight check, is unavailable before the snapshot is loaded, has
// compacted events that were not yet copied or differs from the copy, or that ctx has ended. An error says so if the
// source is still frozen.
func Run(ctx context.Context, cfg Config) (revision int64, err error) {
	cfg.Target.Cluster = cmp.Or(cfg.Target.Cluster, raft.ClusterID(datadir.RandomID()))
	m := &migration{Config: cfg, versions: map[uint64]string{}}
	m.enter(admin.MigrationChecking)

	err = m.run(ctx)
	if errors.Is(err, errHistory) {
		cause, _, _ := strings.Cut(err.Error(), "\n") // the rest is a remedy that is not needed
		m.addFinding("watchers cannot resume from before the copy, because %.500s", cause)
		m.withoutHistory = true
		m.reachable = nil
		err = m.run(ctx)
	}
	return m.status.Revision, err
}

// run fills the data directory from the beginning.
func (m *migration) run(ctx context.Context) error {
	_, err := newcluster.Import(m.Target, func(in *newcluster.Importer) error {
		m.in = in
		return m.fill(ctx)
	})
	if m.client != nil {
		defer m.client.Close()
	}

	if err != nil && m.frozen {
		err = m.abort(ctx, err)
	}
	return err
}

// fill runs all steps. The source may be frozen when it returns an error.
func (m *migration) fill(ctx context.Context) error {
	running, cancel := context.WithCancel(ctx)
	defer cancel() // ends the watch

	steps := []func(context.Context) error{m.preflight, m.copy, m.follow, m.cutOver}
	for _, step := range steps {
		err := step(running)
		if err != nil && ctx.Err() != nil {
			return fmt.Errorf("the migration was interrupted (%w): run the migration again", context.Cause(ctx))
		}
		if err != nil {
			return err
		}
	}
	return nil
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
	if err := m.loadWhileSpooling(ctx, spool); err != nil {
		return err
	}

	if _, err := spool.Seek(0, io.SeekStart); err != nil {
		return err
	}
	return m.replay(ctx, etcdfile.ReadEvents(bufio.NewReader(spool)))
}

// loadWhileSpooling loads a snapshot, and meanwhile writes the events of the watch to spool.
func (m *migration) loadWhileSpooling(ctx context.Context, spool io.Writer) error {
	loading, stop := context.WithCancelCause(ctx)
	spooled := make(chan error, 1)
	go func() {
		err := m.watch.spool(loading, spool)
		stop(err) // an error ends the snapshot, too
		spooled <- err
	}()

	loadErr := m.loadSnapshot(loading)
	stop(nil)
	spoolErr := <-spooled
	return cmp.Or(spoolErr, loadErr)
}

// errHistory matches the error for a snapshot whose keys may be usable without their history. That history may have a
// key that is too long, or lack events, as after some faults of etcd.
var errHistory = errors.New("the history of the source cannot be copied")

// loadSnapshot loads the keys and the history in a new snapshot of the source.
func (m *migration) loadSnapshot(ctx context.Context) error {
	return m.withSnapshot(ctx, func(file *etcdfile.File) error {
		err := m.loadFile(ctx, file)
		hasHistory := file.Head > file.Contents.Revision
		if hasHistory && (errors.Is(err, kv.ErrMalformed) || errors.Is(err, limit.ErrKeyBytes)) {
			return fmt.Errorf("%w: %w", errHistory, err)
		}
		return err
	})
}

func (m *migration) loadFile(ctx context.Context, file *etcdfile.File) error {
	if err := file.CheckLimits(); err != nil {
		return err
	}
	if err := m.loadKeys(file); err != nil {
		return err
	}
	if err := m.loadHistory(ctx, file); err != nil {
		return err
	}

	if m.in.Revision() != file.Head {
		return fmt.Errorf("it ends at revision %d, not at %d: %w", m.in.Revision(), file.Head, kv.ErrMalformed)
	}

	lacksHistory := file.Head > 1 && file.Head == file.Contents.Revision
	if lacksHistory && !m.withoutHistory { // otherwise Run has reported it, with the cause
		m.addFinding("watchers cannot resume from before revision %d, because the snapshot has no history", file.Head)
	}
	return nil
}

// loadKeys loads the keys as they were at the file's compacted revision.
func (m *migration) loadKeys(file *etcdfile.File) error {
	// A source that was never compacted has all its keys in the history, and "0 keys" would look like a loss.
	if file.Keys == 0 {
		return m.in.Load(file.Contents)
	}

	meter := m.Progress.Count("loading", "keys", int64(file.Keys))
	defer meter.Done()

	contents := file.Contents
	contents.Versions = etcdfile.Observed(contents.Versions, func(v kv.KeyValue) {
		if v.Version > 0 { // not a deletion
			meter.Add(1)
		}
	})
	return m.in.Load(contents)
}

// loadHistory applies the events after the file's compacted revision.
func (m *migration) loadHistory(ctx context.Context, file *etcdfile.File) error {
	last := file.Contents.Revision
	meter := m.Progress.Count("loading the history", "revisions", int64(file.Head-last))
	defer meter.Done()

	return m.replay(ctx, etcdfile.Observed(file.Events(), func(event kv.KeyValue) {
		meter.Add(int64(event.ModRevision - last))
		last = event.ModRevision
	}))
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

	open := etcdfile.OpenWithHistory
	if m.withoutHistory {
		open = etcdfile.OpenAtHead
	}
	file, err := open(ctx, path, m.in.Scratch)
	if err != nil {
		return err
	}
	defer file.Close()

	for _, note := range file.Notes() {
		m.addFinding("%s", note)
	}
	m.auth = file.Contents.Auth
	m.authStatus = status
	return use(file)
}

// download saves a snapshot of the source in a file. The error matches errUnavailable unless the disk is its cause.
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
	return errors.Join(m.receive(snapshot, file), file.Close())
}

// receive copies a snapshot to a file, and reports the progress.
func (m *migration) receive(snapshot *etcdclient.Snapshot, file *os.File) error {
	const reportBytes = 4 << 20
	m.status.SnapshotBytes = snapshot.Bytes()
	m.status.CopiedBytes = 0
	meter := m.Progress.Bytes("downloading", snapshot.Bytes())
	defer meter.Done()

	for {
		n, err := io.CopyN(io.MultiWriter(file, meter), snapshot, reportBytes)
		m.status.CopiedBytes += n
		m.Report(m.status)

		_, diskFailed := errors.AsType[*os.PathError](err)
		switch {
		case err == io.EOF: //nolint:errorlint // a wrapped one would be a failure of the stream
			return nil
		case diskFailed:
			return err
		case err != nil:
			return fmt.Errorf("%w; %w", err, errUnavailable)
		}
	}
}

// replay applies events that end with a complete revision.
func (m *migration) replay(ctx context.Context, events iter.Seq2[kv.KeyValue, error]) error {
	for e, err := range events {
		if err := errors.Join(err, ctx.Err()); err != nil {
			return err
		}
		if err := m.in.Replay(e); err != nil {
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
	c := comparison{meter: m.Progress.Count("comparing", "keys", m.estimateKeys(ctx))}
	defer c.meter.Done()
	history := retention{revision: m.in.Revision(), since: time.Now()}

	for {
		err := m.followOnce(ctx, &c, &history)
		m.status.Problem = ""
		switch {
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
		m.Report(m.status)

		idle := c.done || err != nil
		if idle {
			_ = wait.Sleep(ctx, followInterval) // the next round checks ctx
		}
	}
}

// retention is the revision at which the copy is compacted next, and since when it has that revision.
type retention struct {
	revision kv.Revision
	since    time.Time
}

// followOnce applies the new events, compares the next page of keys, and drops history that is older than
// historyPeriod.
func (m *migration) followOnce(ctx context.Context, c *comparison, history *retention) error {
	if err := m.catchUp(ctx); err != nil {
		return err
	}
	if !c.done {
		if err := m.comparePage(ctx, c); err != nil {
			return err
		}
	}

	if time.Since(history.since) <= historyPeriod {
		return nil
	}
	err := m.in.Compact(history.revision)
	*history = retention{revision: m.in.Revision(), since: time.Now()}
	return err
}

// catchUp applies all events up to the source's current revision.
func (m *migration) catchUp(ctx context.Context) error {
	head, err := m.head(ctx)
	if err != nil {
		return err
	}
	if head < int64(m.in.Revision()) {
		return fmt.Errorf("the source has gone back from revision %d to %d: it was restored or replaced",
			m.in.Revision(), head)
	}

	m.status.SourceRevision = head
	for int64(m.in.Revision()) < head {
		waiting, cancel := context.WithTimeout(ctx, etcdclient.RequestTimeout)
		events, err := m.watch.next(waiting)
		cancel()
		if err != nil {
			return err
		}

		// The watch does not deliver these events again, so a time limit must not interrupt them.
		if err := m.replay(context.WithoutCancel(ctx), events); err != nil {
			return err
		}
	}
	m.status.SourceRevision = m.status.Revision
	return nil
}
