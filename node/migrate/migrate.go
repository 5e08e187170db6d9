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
	"slices"
	"strings"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/backup/etcdclient"
	"raftsman.dev/node/backup/etcdfile"
	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/progress"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/store/limit"
	"raftsman.dev/node/wait"
)

// Config describes a migration.
type Config struct {
	Source etcdclient.Config
	// Target is the member that Run creates.
	Target newcluster.Target
	// AcceptAuthBypass allows a source that stops checking permissions once it is frozen, which is etcd before 3.5.36
	// with authentication enabled.
	AcceptAuthBypass bool
	// CutOver reports whether the user has requested the cut-over. The cut-over waits until all keys have been
	// compared.
	CutOver func() bool
	// Report is called with the status whenever it may have changed.
	Report func(admin.Migration)
	// Progress shows the progress of long steps. It may be nil.
	Progress *progress.Reporter
}

const (
	// followInterval is the pause after the copy has caught up with the source.
	followInterval = 100 * time.Millisecond
	// historyPeriod is the minimum time for which the copy keeps its history, for watchers that resume after the
	// cut-over.
	historyPeriod = time.Hour
)

// migration holds the state of one call to Run.
type migration struct {
	Config
	// client is connected to all endpoints of the source.
	client *clientv3.Client
	// reachable lists the endpoints that passed the preflight checks.
	reachable []string
	// versions maps each source member's ID to the etcd version that it last reported.
	versions map[uint64]string
	// in is the new cluster's store, which is called the copy. source is the ID of the source cluster.
	in     sourceCopy
	source uint64
	watch  *watch
	status admin.Migration
	// frozen is set if this migration may have frozen the source, by raising an etcd alarm that makes it reject writes.
	frozen bool
	// freezeMayArriveUntil is the time until which an unanswered request to raise the alarm may still take effect.
	freezeMayArriveUntil time.Time
	// withoutHistory is set if only the snapshot's current keys are loaded.
	withoutHistory bool
	// authStatus is the status that the source reported just before the snapshot from which the copy has its users.
	authStatus authStatus

	// clients is nil unless the new cluster is running. A background check replaces clientFindings.
	clients        *clientPolicy
	clientFindings atomic.Pointer[[]string]
}

// Run makes one migration attempt. It returns the revision at which the source is frozen and the new cluster continues.
// Once the snapshot is loaded, Run waits for a temporarily unavailable source, including when it has to unfreeze the
// source after a failure.
//
// The error wraps datadir.ErrImported if an earlier Run has finished, and syscall.ENOSPC if the volume is too small.
// Run also fails if ctx is done, or if the source fails a preflight check, is unavailable before the snapshot is
// loaded, compacts events before they are copied, or differs from the copy. If the source is still frozen, the error
// message states that.
func Run(ctx context.Context, cfg Config) (revision int64, err error) {
	cfg.Target.Cluster = cmp.Or(cfg.Target.Cluster, raft.ClusterID(datadir.RandomID()))
	m := newMigration(cfg)
	err = m.retryWithoutHistory(func(m *migration) error { return m.run(ctx) })
	return m.status.Revision, err
}

func newMigration(cfg Config) *migration {
	m := &migration{Config: cfg, versions: map[uint64]string{}}
	m.Report = func(status admin.Migration) {
		if current := m.clientFindings.Load(); current != nil {
			status.Findings = slices.Concat(*current, status.Findings)
		}
		cfg.Report(status)
	}
	m.enter(admin.MigrationChecking)
	return m
}

// retryWithoutHistory calls run. If only the history is the problem, it starts over and copies just the current keys.
func (m *migration) retryWithoutHistory(run func(*migration) error) error {
	err := run(m)
	if !errors.Is(err, errHistory) {
		return err
	}

	cause, _, _ := strings.Cut(err.Error(), "\n") // the remaining lines are advice that does not apply
	m.addFinding("watchers cannot resume from before the copy, because %.500s", cause)
	m.withoutHistory = true
	m.reachable = nil
	return run(m)
}

// run fills the data directory from scratch, and unfreezes the source after a failure.
func (m *migration) run(ctx context.Context) error {
	_, err := newcluster.Import(m.Target, func(in *newcluster.Importer) error {
		m.in = &directoryCopy{Importer: in}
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
	defer cancel() // ends the watch and the background check

	steps := []func(context.Context) error{m.preflight, m.copy, m.watchClients, m.follow, m.cutOver}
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

// copy loads a snapshot, and then the events that arrived in the meantime. It does nothing but open the watch if the
// copy has a state of the source already.
func (m *migration) copy(ctx context.Context) error {
	m.enter(admin.MigrationCopying)
	m.watch = &watch{ctx: ctx, client: m.client}
	if users, isComplete := m.in.resume(m.source); isComplete {
		m.authStatus = users
		m.watch.received = int64(m.in.Revision())
		return nil
	}
	if err := m.watch.begin(ctx); err != nil {
		return err
	}

	if err := os.MkdirAll(m.in.scratchDir(), 0o700); err != nil {
		return err
	}
	spool, err := os.Create(filepath.Join(m.in.scratchDir(), "events"))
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

// loadWhileSpooling loads a snapshot, and concurrently writes the watch events to spool.
func (m *migration) loadWhileSpooling(ctx context.Context, spool io.Writer) error {
	loading, stop := context.WithCancelCause(ctx)
	spooled := make(chan error, 1)
	go func() {
		err := m.watch.spool(loading, spool)
		stop(err) // an error also aborts the snapshot
		spooled <- err
	}()

	loadErr := m.loadSnapshot(loading)
	stop(nil)
	spoolErr := <-spooled
	return cmp.Or(spoolErr, loadErr)
}

// errHistory is wrapped by the error for a snapshot whose history cannot be imported, although its current keys may be.
// The history may contain a key that is too long, or may lack events, which some etcd faults cause.
var errHistory = errors.New("the history of the source cannot be copied")

// loadSnapshot downloads a new snapshot from the source, and loads its keys and history.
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

// loadFile loads a snapshot file into the copy. The file has the keys as of file.Contents.Revision, and a history of
// events from there up to its newest revision, file.Head. Without a history, the two revisions are equal.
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
	if lacksHistory && !m.withoutHistory { // otherwise Run has already reported it, with the cause
		m.addFinding("watchers cannot resume from before revision %d, because the snapshot has no history", file.Head)
	}
	return nil
}

// loadKeys loads the keys as they were at the file's compacted revision.
func (m *migration) loadKeys(file *etcdfile.File) error {
	// Show no meter if all keys are in the history, as for a source that was never compacted. "0 keys" would look like
	// data loss.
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

// withSnapshot downloads a snapshot, passes it to use, and then gives the copy its users and roles.
func (m *migration) withSnapshot(ctx context.Context, use func(*etcdfile.File) error) error {
	status, err := m.readAuthStatus(ctx)
	if err != nil {
		return err
	}

	path := filepath.Join(m.in.scratchDir(), "snapshot.db")
	defer os.Remove(path)
	if err := m.download(ctx, path); err != nil {
		return fmt.Errorf("download a snapshot of the source: %w", err)
	}

	open := etcdfile.OpenWithHistory
	if m.withoutHistory {
		open = etcdfile.OpenAtHead
	}
	file, err := open(ctx, path, m.in.scratchDir())
	if err != nil {
		return err
	}
	defer file.Close()

	for _, note := range file.Notes() {
		m.addFinding("%s", note)
	}
	if err := use(file); err != nil {
		return err
	}
	m.authStatus = status
	return m.in.setUsers(file.Contents.Auth, status)
}

// download saves a snapshot of the source at path. The error wraps errUnavailable unless the local disk caused it.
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

// receive copies the snapshot to file, and reports the progress.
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
		case err == io.EOF: //nolint:errorlint // a wrapped io.EOF would be a stream failure
			return nil
		case diskFailed:
			return err
		case err != nil:
			return fmt.Errorf("%w; %w", err, errUnavailable)
		}
	}
}

// replay applies and commits the events, which must end with a complete revision.
func (m *migration) replay(ctx context.Context, events iter.Seq2[kv.KeyValue, error]) error {
	if err := m.addEvents(ctx, events); err != nil {
		return err
	}
	return m.commit()
}

func (m *migration) addEvents(ctx context.Context, events iter.Seq2[kv.KeyValue, error]) error {
	for e, err := range events {
		if err := errors.Join(err, ctx.Err()); err != nil {
			return err
		}
		if err := m.in.Replay(e); err != nil {
			return err
		}
	}
	return nil
}

func (m *migration) commit() error {
	err := m.in.Commit()
	m.status.Revision = int64(m.in.Revision())
	return err
}

// follow applies the source's events and compares the keys, until the comparison is complete and the cut-over has been
// requested.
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

// retention holds the revision at which the copy will be compacted next, and the time at which the copy reached that
// revision. The compaction happens historyPeriod after that time.
type retention struct {
	revision kv.Revision
	since    time.Time
}

// followOnce applies the new events, compares the next page of keys, and compacts history that is older than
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
	// Commit once, because a commit of a standby takes a log entry.
	for max(int64(m.in.Revision()), m.watch.received) < head {
		waiting, cancel := context.WithTimeout(ctx, etcdclient.RequestTimeout)
		events, err := m.watch.next(waiting)
		cancel()
		if err != nil {
			return cmp.Or(m.commit(), err)
		}

		// The watch does not deliver these events again, so a timeout must not interrupt applying them.
		if err := m.addEvents(context.WithoutCancel(ctx), events); err != nil {
			return err
		}
	}

	err = m.commit()
	m.status.SourceRevision = m.status.Revision
	return err
}
