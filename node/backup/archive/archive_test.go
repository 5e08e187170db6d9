package archive_test

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-logr/logr/funcr"
	"github.com/klauspost/compress/zstd"

	"raftsman.dev/node/backup/archive"
	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/etcdfile"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/backup/restore"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/engine/memory"
	"raftsman.dev/node/store/kv"
)

// These tests run an Archiver on a store without Raft. The archiver uploads deltas and marks, which record the revision
// at each second. It also takes a backup as soon as it becomes the leader of an empty location.
//
// Storing a nonzero term makes a member the leader. An empty store has revision 1, so the first put creates revision 2.
// The clock is simulated by package synctest: it starts at a whole second, and moves only through advance. Many tests
// first advance by half a second, so that their writes do not coincide with a mark.

const (
	clusterID      = "00000000000000c1"
	uploadInterval = 2 * time.Second
)

// soloMember is a fake member with a real store and a real Archiver. The test controls when the member is the leader,
// and injects faults into its read barrier, clock and backup location.
type soloMember struct {
	t          *testing.T
	store      *kv.Store
	repository nodetest.Repository
	archiver   *archive.Archiver

	// applying serializes writes to the store by the test and by the archiver.
	applying sync.Mutex

	term atomic.Uint64 // 0 while the member is a follower
	// retainBytes limits the compacted history that the member keeps for the archive. It is 1 MiB by default.
	retainBytes atomic.Int64
	clockOffset atomic.Int64 // a time.Duration
	// unreachable makes requests to the location fail, and noMemory makes backups fail.
	unreachable, noMemory atomic.Bool
	// hangs makes uploads block until their context is done.
	hangs atomic.Bool
	// uploadTime is how long an upload takes, as a time.Duration.
	uploadTime atomic.Int64
	// logged contains each log line as a key.
	logged sync.Map
	// onBarrier replaces the read barrier, which otherwise succeeds immediately.
	onBarrier atomic.Pointer[func() error]
}

// startSolo starts a follower with an empty store.
func startSolo(t *testing.T, repository nodetest.Repository) *soloMember {
	return startSoloWithInterval(t, repository, uploadInterval)
}

func startSoloWithInterval(t *testing.T, repository nodetest.Repository, interval time.Duration) *soloMember {
	return startSoloWith(t, repository, archive.Config{Interval: interval})
}

func startSoloWith(t *testing.T, repository nodetest.Repository, cfg archive.Config) *soloMember {
	m := &soloMember{t: t, repository: repository}
	store, err := kv.Open("store", kv.Options{
		Engine:        memory.New(),
		CacheSlots:    16,
		RetainHistory: true,
	})
	nodetest.NoError(t, err)
	m.store = store
	m.retainBytes.Store(1 << 20)
	m.apply(command.Command{Open: true})

	cfg.Location = repository.Dir
	m.archiver = archive.New(cfg, archive.Member{
		Store:        store,
		Purge:        m.purge,
		RetainBytes:  m.retainBytes.Load,
		Reserve:      m.reserve,
		Barrier:      m.barrier,
		LeaderTerm:   m.term.Load,
		HasLeader:    func() bool { return true },
		Failed:       func() bool { return false },
		Cluster:      func() string { return clusterID },
		Clock:        func() time.Time { return time.Now().Add(time.Duration(m.clockOffset.Load())) },
		OpenLocation: m.openLocation,
		Log:          funcr.New(m.log, funcr.Options{}),
	})

	var running sync.WaitGroup
	running.Go(func() { m.archiver.Run(t.Context()) })
	t.Cleanup(func() {
		running.Wait()
		nodetest.NoError(t, store.Close())
	})
	return m
}

func (m *soloMember) log(_, line string) {
	m.t.Log(line)
	m.logged.Store(line, true)
}

func (m *soloMember) hasLogged(text string) bool {
	for line := range m.logged.Range {
		if strings.Contains(line.(string), text) {
			return true
		}
	}
	return false
}

func (m *soloMember) barrier(context.Context) error {
	if f := m.onBarrier.Load(); f != nil {
		return (*f)()
	}
	return nil
}

func (m *soloMember) reserve(context.Context) (sortBytes int, release func(), err error) {
	if m.noMemory.Load() {
		return 0, nil, errors.New("no memory")
	}
	return 1 << 20, func() {}, nil
}

func (m *soloMember) openLocation(string) (objectstore.Store, error) {
	return failingStore{
		Store:   m.repository.Store,
		failing: &m.unreachable,
		hanging: &m.hangs,
		delay:   &m.uploadTime,
	}, nil
}

// failingStore wraps an object store with switches that make requests fail, hang or take longer.
type failingStore struct {
	objectstore.Store
	failing, hanging *atomic.Bool
	delay            *atomic.Int64
}

var errUnreachable = errors.New("unreachable")

func (s failingStore) List(ctx context.Context, dir string) ([]objectstore.Object, error) {
	if s.failing.Load() {
		return nil, errUnreachable
	}
	return s.Store.List(ctx, dir)
}

func (s failingStore) PutIfAbsent(ctx context.Context, name string, content []byte) error {
	if s.hanging.Load() {
		<-ctx.Done()
		return ctx.Err()
	}
	if s.failing.Load() {
		return errUnreachable
	}
	if delay := time.Duration(s.delay.Load()); delay > 0 {
		<-time.After(delay)
	}
	return s.Store.PutIfAbsent(ctx, name, content)
}

func (m *soloMember) purge() {
	m.applying.Lock()
	defer m.applying.Unlock()
	if _, err := m.store.GC(math.MaxInt); err != nil {
		m.t.Error(err)
	}
}

// compact compacts the store at its current revision, and purges the history that the archiver has released.
func (m *soloMember) compact() {
	m.apply(command.Command{Compact: &command.Compaction{Revision: m.store.Revision()}})
	m.purge()
}

// retainedAfter returns the revision up to which the history is purged.
func (m *soloMember) retainedAfter() kv.Revision {
	view := m.store.View()
	defer view.Close()
	revision, err := view.RetainedAfter()
	nodetest.NoError(m.t, err)
	return revision
}

func (m *soloMember) apply(c command.Command) {
	m.applying.Lock()
	defer m.applying.Unlock()

	index := m.store.Applied().Index + 1
	c.ID = command.ID{Origin: 1, Incarnation: 1, Seq: index}
	c.Floor = index

	results, err := m.store.Apply([]kv.Entry{{Index: index, Term: 1, Command: c.AppendTo(nil)}}, 0, nil)
	if err != nil || results[0].Err != nil {
		m.t.Errorf("apply entry %d: %+v, %v", index, results, err)
	}
}

// put writes the keys in one transaction, which creates one revision.
func (m *soloMember) put(value string, keys ...string) {
	var txn command.Txn
	for _, key := range keys {
		txn.Success = append(txn.Success, command.Op{Put: &command.PutRequest{Key: []byte(key), Value: []byte(value)}})
	}
	m.apply(command.Command{Txn: txn})
}

// advance moves the simulated clock forward by d, and waits until the archiver is idle.
func advance(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// storedDelta is a decoded delta.
type storedDelta struct {
	format.Delta
	marks []format.Mark
	// revisions holds the revision of each event.
	revisions []int64
}

// deltas decodes all archived deltas. It follows the documentation of package format instead of using its decoder.
func (m *soloMember) deltas() []storedDelta {
	m.t.Helper()
	c, err := m.repository.Catalog(m.t.Context(), clusterID)
	nodetest.NoError(m.t, err)

	var all []storedDelta
	for _, d := range c.Branches[0].Deltas {
		prefix := fmt.Sprintf("1-%016d-%016d-%d-%d-", d.Start.Revision+1, d.End.Revision, d.From, d.Until)
		for _, path := range m.repository.Files("archive") {
			if strings.HasPrefix(filepath.Base(path), prefix) {
				all = append(all, readDelta(m.t, d, path))
			}
		}
	}
	return all
}

func readDelta(t *testing.T, d format.Delta, path string) storedDelta {
	t.Helper()
	file, err := os.Open(path)
	nodetest.NoError(t, err)
	defer file.Close()
	// Skip the magic string and the digest of each revision. The rest is compressed: a JSON header line, and the
	// events.
	const magicBytes, digestBytes = 19, 8
	nodetest.Expect(t, nil)(file.Seek(magicBytes+digestBytes*(d.End.Revision-d.Start.Revision), io.SeekStart))
	content, err := zstd.NewReader(file, zstd.WithDecoderConcurrency(1))
	nodetest.NoError(t, err)
	defer content.Close()

	in := bufio.NewReader(content)
	line, err := in.ReadBytes('\n')
	nodetest.NoError(t, err)
	var header format.DeltaHeader
	nodetest.NoError(t, json.Unmarshal(line, &header))

	stored := storedDelta{Delta: d, marks: header.Marks}
	for event, err := range etcdfile.ReadEvents(in) {
		nodetest.NoError(t, err)
		stored.revisions = append(stored.revisions, int64(event.ModRevision))
	}
	return stored
}

// wantEvents checks the revisions of all archived events, in order.
func (m *soloMember) wantEvents(want ...int64) {
	m.t.Helper()
	var got []int64
	for _, d := range m.deltas() {
		got = append(got, d.revisions...)
	}
	if !slices.Equal(got, want) {
		m.t.Errorf("the archive has events of the revisions %v, want %v", got, want)
	}
}

// marks returns the archived marks, as a map from the number of seconds after start to the revision.
func (m *soloMember) marks(start time.Time) map[int64]int64 {
	m.t.Helper()
	revisions := map[int64]int64{}
	for _, d := range m.deltas() {
		for _, mark := range d.marks {
			revisions[mark.Time-start.Unix()] = mark.Revision
		}
	}
	return revisions
}

// wantHealthy checks that the archive status reports no problem and no missing backup.
func (m *soloMember) wantHealthy(when string) {
	m.t.Helper()
	status := m.archiver.Status()
	if status.Problem != "" {
		m.t.Errorf("%s: Problem = %q, want none", when, status.Problem)
	}
	if status.NeedsBackup {
		m.t.Errorf("%s: NeedsBackup = true, want false", when)
	}
}

// wantLogged checks that some log line contains text.
func (m *soloMember) wantLogged(text string) {
	m.t.Helper()
	if !m.hasLogged(text) {
		m.t.Errorf("no log line contains %q", text)
	}
}

// wantNewestRestorable checks that a default restore returns the store's current revision.
func (m *soloMember) wantNewestRestorable(when string) {
	m.t.Helper()
	into := nodetest.NewMemoryLoader(m.t)
	done, err := restore.Into(m.t.Context(), m.repository.Repository, into, restore.Request{Scratch: m.t.TempDir()})
	if want := int64(m.store.Revision()); err != nil || done.Revision != want {
		m.t.Errorf("%s: restore = revision %d, %v, want revision %d", when, done.Revision, err, want)
	}
}

// wantContains checks that got, which is the value of the named status field, contains want.
func wantContains(t *testing.T, field, got, want string) {
	t.Helper()
	if !strings.Contains(got, want) {
		t.Errorf("%s = %q, want it to contain %q", field, got, want)
	}
}

// A large backlog is split into several deltas. No delta ends within a transaction, or has a mark for a later revision.
func TestDeltasEndBetweenTransactions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := startSolo(t, nodetest.NewRepository(t))
		m.term.Store(1)
		advance(uploadInterval / 4)

		// Write 7 transactions of 1.2 MiB each before the next upload. A delta is full at 4 MiB, which is reached in
		// the middle of the fourth transaction.
		keys := []string{"a", "b", "c", "d", "e"}
		var want []int64
		for range 7 {
			m.put(strings.Repeat("v", 250<<10), keys...)
			want = append(want, slices.Repeat([]int64{int64(m.store.Revision())}, len(keys))...)
		}
		advance(uploadInterval)
		m.wantEvents(want...)

		withEvents := 0
		for _, d := range m.deltas() {
			if int64(len(d.revisions)) != (d.End.Revision-d.Start.Revision)*int64(len(keys)) {
				t.Errorf("delta up to %d: event revisions = %v, want %d events for each revision",
					d.End.Revision, d.revisions, len(keys))
			}
			if slices.ContainsFunc(d.marks, func(mark format.Mark) bool { return mark.Revision > d.End.Revision }) {
				t.Errorf("delta up to %d: marks = %+v, want none with a later revision", d.End.Revision, d.marks)
			}
			if len(d.revisions) > 0 {
				withEvents++
			}
		}
		if withEvents < 2 {
			t.Errorf("the backlog is in %d deltas, want at least 2", withEvents)
		}
	})
}

// A mark includes the writes that the member applies during the read barrier. A second gets no mark if the barrier
// fails, or if it takes so long that later writes could be included.
func TestMarksFollowABarrier(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		m := startSolo(t, nodetest.NewRepository(t))
		m.term.Store(1)
		advance(time.Second / 2)

		// These are the barriers for the seconds 1 to 5.
		barriers := []func() error{
			func() error { return nil },
			func() error {
				m.put("committed before second 2", "k")
				return nil
			},
			func() error { return errors.New("no leader") },
			func() error {
				<-time.After(format.MarkTolerance + time.Millisecond)
				return nil
			},
			func() error { return nil },
		}
		for _, barrier := range barriers {
			m.onBarrier.Store(&barrier)
			advance(time.Second)
		}
		m.put("makes the next upload due", "k")
		advance(time.Second)

		want := map[int64]int64{
			1: 1,
			2: 2, // includes the write during the barrier
			// Second 3 had a failing barrier, and second 4 had a slow barrier.
			5: 2,
			6: 3,
		}
		if got := m.marks(start); !maps.Equal(got, want) {
			t.Errorf("the revisions by second are %v, want %v", got, want)
		}
	})
}

// Followers upload nothing. A leader that steps down uploads its last changes. The next leader continues from there,
// and also uploads the marks that it recorded as a follower.
func TestNewLeaderContinuesTheArchive(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		repository := nodetest.NewRepository(t)
		first := startSolo(t, repository)
		second := startSolo(t, repository)
		put := func() {
			first.put("v", "k")
			second.put("v", "k")
		}

		// Both members are followers for the first 4.5 seconds.
		advance(2*uploadInterval + time.Second/2)
		if files := repository.Files("archive"); len(files) > 0 {
			t.Fatalf("followers uploaded %v, want no uploads", files)
		}

		// The first member becomes the leader, writes revision 2 at 5.5 s, and steps down immediately.
		first.term.Store(1)
		advance(time.Second)
		put()
		first.term.Store(0)
		if status := first.archiver.Status(); status != nil {
			t.Errorf("former leader: Status() = %+v, want nil", status)
		}
		advance(2 * uploadInterval)
		first.wantEvents(2)

		// Revision 3 is written at 9.5 s, while there is no leader. It is not uploaded until the second member is
		// elected.
		put()
		advance(2 * uploadInterval)
		first.wantEvents(2)

		second.term.Store(2)
		advance(uploadInterval)
		second.wantEvents(2, 3)
		if status := second.archiver.Status(); status == nil || status.Revision != 3 {
			t.Errorf("new leader: Status() = %+v, want revision 3", status)
		}

		// The second member was still a follower when it recorded the seconds around that write.
		marks := second.marks(start)
		if marks[9] != 2 || marks[10] != 3 {
			t.Errorf("revisions by second = %v, want revision 2 at second 9 and revision 3 at second 10", marks)
		}
	})
}

// Without writes, the leader uploads one delta per minute, which contains the marks for that minute.
func TestIdleClusterUploadsOncePerMinute(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		m := startSolo(t, nodetest.NewRepository(t))
		m.term.Store(1)
		advance(2*time.Minute + 30*time.Second)

		// The leader uploads an empty delta when it is elected, and the first marks one interval later, just after
		// second 2. It then uploads just after the seconds 62 and 122.
		if deltas := m.deltas(); len(deltas) != 4 {
			t.Errorf("got %d deltas, want 4: the initial delta, the first mark, and one per minute", len(deltas))
		}
		if marks := m.marks(start); len(marks) != 122 {
			t.Errorf("got %d marks, want 122: one upload interval and two minutes", len(marks))
		}
		if latest := m.archiver.Status().RestorableTime.Sub(start); latest != 122*time.Second {
			t.Errorf("RestorableTime = %v after the start, want 122 s, which is the last uploaded mark", latest)
		}
	})
}

// writeEachSecond writes once per second for the given number of seconds. From second wrongFrom until wrongUntil, the
// member's clock is off by step. It must be called in the middle of a second, so that the correct revision for second n
// is n+1.
func (m *soloMember) writeEachSecond(seconds, wrongFrom, wrongUntil int, step time.Duration) {
	for second := range seconds {
		m.clockOffset.Store(0)
		if wrongFrom <= second && second < wrongUntil {
			m.clockOffset.Store(int64(step))
		}
		m.put("v", "k")
		advance(time.Second)
	}
}

// Even with a wrong clock, a point-in-time restore either returns the exact state or fails. From second exactFrom on,
// it must succeed.
func TestWrongClockNeverRestoresAWrongState(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		// The clock is off by step from second from until second until.
		from, until int
		step        time.Duration
		// exactFrom is shortly after the last affected second. A clock that is 40 s ahead for the first 6 s has also
		// marked the seconds up to 46 with wrong revisions.
		exactFrom int64
	}{
		"ahead for a moment":   {from: 30, until: 34, step: 40 * time.Second, exactFrom: 36},
		"behind for a moment":  {from: 30, until: 34, step: -20 * time.Second, exactFrom: 36},
		"ahead from the start": {until: 6, step: 40 * time.Second, exactFrom: 48},
	} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			m := startSolo(t, nodetest.NewRepository(t))
			if test.from == 0 {
				m.clockOffset.Store(int64(test.step))
			}
			m.term.Store(1)
			advance(time.Second / 2)
			m.writeEachSecond(80, test.from, test.until, test.step)

			// Restore every third second, except for the last two seconds, which may not be uploaded yet.
			for second := int64(2); second < 78; second += 3 {
				revision, err := m.restoredRevision(start.Add(time.Duration(second) * time.Second))
				if (err == nil || second >= test.exactFrom) && revision != second+1 {
					t.Errorf("%s: restore to second %d = revision %d, %v, want revision %d",
						name, second, revision, err, second+1)
				}
			}
		})
	}
}

// restoredRevision restores the state at the given time into an in-memory store, and returns its revision.
func (m *soloMember) restoredRevision(at time.Time) (int64, error) {
	into := nodetest.NewMemoryLoader(m.t)
	done, err := restore.Into(m.t.Context(), m.repository.Repository, into,
		restore.Request{Point: catalog.Point{Time: at}})
	return done.Revision, err
}

// A permanent jump of the clock is accepted after at most a minute.
func TestPermanentClockJumpIsAccepted(t *testing.T) {
	t.Parallel()
	for _, step := range []time.Duration{time.Hour, -time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			m := startSolo(t, nodetest.NewRepository(t))
			m.term.Store(1)
			advance(10 * time.Second)
			m.clockOffset.Store(int64(step))
			advance(70 * time.Second)

			status := m.archiver.Status()
			if age := time.Now().Add(step).Sub(status.Until); age < 0 || age > 2*uploadInterval {
				t.Errorf("after a jump of %v: Until is %v old, want 0 to %v", step, age, 2*uploadInterval)
			}
		})
	}
}

// The status reports a request that neither completes nor fails, once the request has taken 30 seconds.
func TestUnresponsiveLocationIsReported(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := startSolo(t, nodetest.NewRepository(t))
		m.term.Store(1)
		advance(2 * uploadInterval)

		m.hangs.Store(true)
		m.put("v", "k")
		advance(40 * time.Second)
		wantContains(t, "Problem", m.archiver.Status().Problem, "has not finished")
	})
}

// The leader and the followers retain compacted history until it is archived, and then purge it.
func TestCompactionKeepsTheArchiveWhole(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		repository := nodetest.NewRepository(t)
		first := startSolo(t, repository)
		second := startSolo(t, repository)
		writeAndCompact := func() {
			for _, m := range []*soloMember{first, second} {
				m.put("v", "k")
				m.put("v", "k")
				m.compact()
			}
		}

		// Both members compact at revision 3. Once that revision is archived, both can purge the history before it.
		first.term.Store(1)
		advance(time.Second)
		writeAndCompact()
		advance(3 * uploadInterval)
		if leader, follower := first.retainedAfter(), second.retainedAfter(); leader != 2 || follower != 2 {
			t.Errorf("purged up to revision %d on the leader and %d on the follower, want 2 on both", leader, follower)
		}

		// The leader cannot upload the next writes, so the follower must retain them until it takes over.
		first.unreachable.Store(true)
		writeAndCompact()
		advance(time.Minute)
		first.term.Store(0)
		second.term.Store(2)
		advance(uploadInterval)

		// No revision is missing, so the new leader has no reason to take a backup.
		second.wantEvents(2, 3, 4, 5)
		if backups := repository.Files("backups"); len(backups) != 1 {
			t.Errorf("backups = %v, want only the initial backup", backups)
		}
	})
}

// If the retained history exceeds its limit, it is purged and the archive has a gap. The status then shows what can
// actually be restored, until the leader has taken a new backup.
func TestGapIsReportedUntilANewBackup(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := startSolo(t, nodetest.NewRepository(t))
		m.term.Store(1)
		advance(3 * uploadInterval)

		// The location is unreachable for five minutes, while the revisions 2 to 6 add 1.5 MiB of history. That exceeds
		// the limit of 1 MiB, so the member purges revisions that are not archived. The RPO (the age of the newest
		// restorable state) grows to those five minutes.
		m.unreachable.Store(true)
		for range 5 {
			m.put(string(nodetest.Incompressible(300<<10)), "k")
			m.compact()
			advance(time.Minute)
		}
		if got := m.retainedAfter(); got < 4 {
			t.Errorf("purged up to revision %d, want at least 4", got)
		}
		status := m.archiver.Status()
		if status.RPOSeconds < 300 {
			t.Errorf("while unreachable: RPOSeconds = %v, want at least 300", status.RPOSeconds)
		}
		if status.Problem == "" {
			t.Error("while unreachable: Problem is empty, want the upload error")
		}

		// The location returns, but backups fail. New deltas cannot be restored without a backup after the gap, so the
		// RPO must not improve.
		m.unreachable.Store(false)
		m.noMemory.Store(true)
		advance(3 * uploadInterval)
		status = m.archiver.Status()
		if !status.NeedsBackup {
			t.Error("while backups fail: NeedsBackup = false, want true")
		}
		if status.RPOSeconds < 300 {
			t.Errorf("while backups fail: RPOSeconds = %v, want at least 300", status.RPOSeconds)
		}
		wantContains(t, "Notice", status.Notice, "gap")
		wantContains(t, "Problem", status.Problem, "take a base backup")

		// A new backup makes the archive healthy again, with an RPO of at most two upload intervals.
		m.noMemory.Store(false)
		advance(time.Minute)
		m.wantHealthy("after a new backup")
		if got := m.archiver.Status().RPOSeconds; got > 4 {
			t.Errorf("after a new backup: RPOSeconds = %v, want at most 4", got)
		}
	})
}

// If the manifest, the snapshot or an earlier delta disappears, the leader notices and takes a new backup.
func TestLostObjectTriggersANewBackup(t *testing.T) {
	t.Parallel()
	// The map gives the index of the file to delete in each directory: the only manifest, the only snapshot, or a delta
	// in the middle of the archive.
	for dir, index := range map[string]int{"backups": 0, "data": 0, "archive": 2} {
		synctest.Test(t, func(t *testing.T) {
			m := startSolo(t, nodetest.NewRepository(t))
			m.term.Store(1)
			for range 5 {
				advance(uploadInterval)
				m.put("v", "k")
			}
			nodetest.NoError(t, os.Remove(m.repository.Files(dir)[index]))
			advance(time.Minute + 2*uploadInterval) // the leader lists the location once a minute

			c, err := m.repository.Catalog(t.Context(), clusterID)
			nodetest.NoError(t, err)
			ranges := c.Branches[0].Ranges()
			if len(ranges) == 0 || ranges[len(ranges)-1].Last != int64(m.store.Revision()) {
				t.Errorf("after a loss in %s: restorable ranges = %v, want them to end at revision %d",
					dir, ranges, m.store.Revision())
			}
		})
	}
}

// A leader that steps down uploads its last changes even if the preceding delta has disappeared.
func TestLastUploadAfterALoss(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := startSolo(t, nodetest.NewRepository(t))
		m.term.Store(1)
		advance(time.Second)
		nodetest.NoError(t, os.Remove(m.repository.Files("archive")[0]))

		m.put("v", "k")
		m.term.Store(0)
		advance(uploadInterval)
		m.wantEvents(2)
	})
}

// A rollback starts a new branch even if it loses only a change to the users or roles.
func TestRollbackOfUsersStartsANewBranch(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		repository := nodetest.NewRepository(t)
		// The first member archives a role, and no keys.
		before := startSolo(t, repository)
		before.apply(command.Command{Auth: &auth.Change{Op: auth.AddRole, Role: "abandoned"}})
		before.term.Store(1)
		advance(uploadInterval)
		before.term.Store(0)
		advance(uploadInterval)

		// A member with an empty store stands for the cluster after the rollback. It has the same revision, but lacks
		// the role.
		after := startSolo(t, repository)
		after.term.Store(1)
		advance(uploadInterval)

		into := nodetest.NewMemoryLoader(t)
		_, err := restore.Into(t.Context(), repository.Repository, into, restore.Request{})
		nodetest.NoError(t, err)
		if roles := into.Store.Auth().Roles(); len(roles) > 0 {
			t.Errorf("restored roles = %v, want none", roles)
		}
	})
}

// Two running clusters with the same ID do not keep starting new branches. After the copy stops, the original starts
// one more branch, which becomes the newest.
func TestRunningCopyIsDetected(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		repository := nodetest.NewRepository(t)
		original := startSolo(t, repository)
		copied := startSolo(t, repository)
		// The original writes branch 1. The copy finds a different history there, and starts branch 2.
		original.term.Store(1)
		original.put("original", "k")
		advance(2 * uploadInterval)
		copied.term.Store(1)
		copied.put("copied", "k")
		advance(20 * time.Minute)

		wantContains(t, "Problem", original.archiver.Status().Problem, "a copy of")
		if backups := repository.Files("backups"); len(backups) != 2 {
			t.Errorf("backups = %v, want one for each copy", backups)
		}

		// The original considers the copy stopped after three minutes without growth, and then starts branch 3.
		copied.term.Store(0)
		advance(6 * time.Minute)
		status := original.archiver.Status()
		if status.Problem != "" {
			t.Errorf("after the copy stopped: Problem = %q, want none", status.Problem)
		}
		if want := clusterID + "-3"; status.Branch != want {
			t.Errorf("after the copy stopped: Branch = %s, want %s", status.Branch, want)
		}
	})
}

// A panic in Run propagates immediately. It does not wait for the archiver's other goroutines, which run until the
// member stops.
func TestPanicInRunPropagatesImmediately(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := startSolo(t, nodetest.NewRepository(t))
		broken := archive.New(archive.Config{Location: m.repository.Dir}, archive.Member{
			Store:      m.store,
			Barrier:    m.barrier,
			Clock:      time.Now,
			HasLeader:  func() bool { return true },
			LeaderTerm: func() uint64 { panic("a bug") },
		})

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		defer func() {
			if recover() == nil || ctx.Err() != nil {
				t.Error("Run did not panic before its context timed out")
			}
		}()
		broken.Run(ctx)
	})
}

// The methods of a nil Archiver are safe to call, because a member calls them even if it has no backup location.
func TestDisabledArchiveDoesNothing(t *testing.T) {
	t.Parallel()
	archiver := archive.New(archive.Config{}, archive.Member{})

	ctx := nodetest.Context(t)
	archiver.Run(ctx)
	if ctx.Err() != nil {
		t.Error("Run blocked until its context timed out, want it to return immediately")
	}
	if status := archiver.Status(); status != nil {
		t.Errorf("Status() = %+v, want nil", status)
	}
}
