package archive_test

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"raftsman.dev/node/backup"
	"raftsman.dev/node/backup/archive"
	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/backup/prune"
	"raftsman.dev/node/backup/restore"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/version"
)

// These tests use soloMember from archive_test.go, which runs an Archiver without Raft on a simulated clock. A nonzero
// term makes the member the leader, and advance moves the clock forward.
//
// The leader archives changes as deltas. The "replay" is the part of the archive that a restore must apply on top of
// the newest backup. When the replay gets too long, the leader takes an automatic backup.

// smallPolicy makes a backup due after 10 KiB of writes, regardless of the store's size.
func smallPolicy() archive.Policy {
	return archive.Policy{
		MinReplayBytes:  10 << 10,
		MaxReplayDeltas: archive.DefaultPolicy().MaxReplayDeltas,
		KeepFor:         time.Hour,
		PruneInterval:   time.Minute,
	}
}

// startLeader starts a leader with the given policy, and waits for its first backup.
func startLeader(t *testing.T, repository nodetest.Repository, policy archive.Policy) *soloMember {
	m := startSoloWith(t, repository, archive.Config{Interval: uploadInterval, Policy: policy})
	m.retainBytes.Store(1 << 30)
	m.term.Store(1)
	advance(5 * uploadInterval)
	return m
}

func (m *soloMember) branch() *catalog.Branch {
	c, err := m.repository.Catalog(m.t.Context(), clusterID)
	nodetest.NoError(m.t, err)
	return c.Branches[0]
}

func (m *soloMember) backUp(name, schedule string) {
	source := backup.StoreSource{Store: m.store, Cluster: clusterID, SortBytes: 1 << 20, Barrier: m.barrier}
	m.repository.MustCreate(backup.Request{Name: name, Schedule: schedule, Source: source})
}

// archiveKiB writes a value of the given size in KiB, and waits for its upload.
func (m *soloMember) archiveKiB(size int) {
	m.put(strings.Repeat("v", size<<10), "k")
	advance(uploadInterval)
}

// wantReplay checks the number of backups, and the replay size that the leader reports, rounded down to whole KiB.
func (m *soloMember) wantReplay(backups int, kib int64) {
	m.t.Helper()
	if got := len(m.repository.Files("backups")); got != backups {
		m.t.Errorf("got %d backups, want %d", got, backups)
	}
	if got := *m.archiver.Status().ReplayBytes; got>>10 != kib {
		m.t.Errorf("ReplayBytes = %d, want %d KiB", got, kib)
	}
}

// countingLoader counts the bytes of the keys and values that a restore replays.
type countingLoader struct {
	restore.Loader
	bytes int64
}

func (l *countingLoader) Replay(event kv.KeyValue) error {
	l.bytes += int64(len(event.Key) + len(event.Value))
	return l.Loader.Replay(event)
}

// replayedBytes restores the given revision, and returns the number of bytes that were replayed.
func (m *soloMember) replayedBytes(revision int64) int64 {
	into := &countingLoader{Loader: nodetest.NewMemoryLoader(m.t)}
	req := restore.Request{Point: catalog.Point{Revision: revision}}
	nodetest.Expect(m.t, nil)(restore.Into(m.t.Context(), m.repository.Repository, into, req))
	return into.bytes
}

// After the store has been overwritten 10 and 100 times, a restore replays at most twice the size of its backup, plus
// the writes of one interval. The bound must hold even though the values compress to almost nothing, and the leader
// changes before any single leader has uploaded that much.
func TestReplayIsBounded(t *testing.T) {
	t.Parallel()
	policy := archive.DefaultPolicy()
	policy.MinReplayBytes = 0
	synctest.Test(t, func(t *testing.T) { checkReplayBound(t, policy, 128<<10) })
}

// checkReplayBound overwrites a store of storeBytes 100 times, with a leader change after every second round. After the
// rounds 10 and 100, it checks the replay size and the number of backups.
func checkReplayBound(t *testing.T, policy archive.Policy, storeBytes int64) {
	const keys = 8
	m := startLeader(t, nodetest.NewRepository(t), policy)
	value := strings.Repeat("v", int(storeBytes/keys))

	for round := int64(1); round <= 100; round++ {
		for key := range keys {
			m.put(value, fmt.Sprint(key))
		}
		m.compact()
		m.term.Store(uint64(1 + round/2))
		advance(2 * uploadInterval)
		if round != 10 && round != 100 {
			continue
		}

		// The policy makes a backup due once the replay exceeds limit. The replay is longest just before a backup,
		// where it may exceed the limit by one round of writes.
		b := m.branch()
		base := b.Replay().Base
		limit := max(2*base.SnapshotBytes, policy.MinReplayBytes)
		newest := m.replayedBytes(int64(m.store.Revision()))
		longest := m.replayedBytes(max(base.Revision-1, 1)) // the last state before a backup
		reported := *m.archiver.Status().ReplayBytes
		t.Logf("after %d rounds: %d backups, limit %d, replayed %d (reported %d), before the last backup %d",
			round, len(b.Backups), limit, newest, reported, longest)

		if newest > limit {
			t.Errorf("restoring the newest state replayed %d bytes, want at most %d", newest, limit)
		}
		if longest > limit+storeBytes {
			t.Errorf("restoring the state before a backup replayed %d bytes, want at most %d",
				longest, limit+storeBytes)
		}
		// The leader's count is slightly higher, because it includes the encoding of each event.
		if reported < newest || reported > newest+newest/100 {
			t.Errorf("ReplayBytes = %d, want %d or up to 1%% more", reported, newest)
		}

		// The leader must not back up more often than once per limit bytes of writes.
		maxBackups := 2 + round*storeBytes/limit // the first backup is of an empty store
		if int64(len(b.Backups)) > maxBackups {
			t.Errorf("got %d backups, want at most %d", len(b.Backups), maxBackups)
		}
	}
}

// A scheduled backup resets the replay size, which postpones the next automatic backup.
func TestOtherBackupsShortenTheReplay(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := startLeader(t, nodetest.NewRepository(t), smallPolicy())
		// 9 KiB are below the limit of 10 KiB, so there is only the initial backup.
		m.archiveKiB(9)
		m.wantReplay(1, 9)

		// The leader notices the scheduled backup at its next listing, within a minute. It then counts only the next 9
		// KiB.
		m.backUp("scheduled", "daily")
		advance(time.Minute)
		m.archiveKiB(9)
		m.wantReplay(2, 9)
		if status := m.archiver.Status(); status.Schedule != "daily" {
			t.Errorf("Schedule = %q, want %q", status.Schedule, "daily")
		}

		// With 11 KiB since the scheduled backup, an automatic backup is due.
		m.archiveKiB(2)
		m.wantReplay(3, 0)
	})
}

// The replay size is unknown until the leader has listed the location and has a backup. If a later backup fails, the
// status reports that, and archiving continues.
func TestReplayWhileBackupsFail(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		cfg := archive.Config{Interval: uploadInterval, Policy: smallPolicy()}
		m := startSoloWith(t, nodetest.NewRepository(t), cfg)
		m.term.Store(1)
		// First the listing fails, and then the initial backup. Afterwards, the backup is retried and succeeds.
		for _, fault := range []*atomic.Bool{&m.unreachable, &m.noMemory} {
			fault.Store(true)
			advance(uploadInterval)
			if bytes := m.archiver.Status().ReplayBytes; bytes != nil {
				t.Errorf("without a backup: ReplayBytes = %d, want nil", *bytes)
			}
			fault.Store(false)
		}
		advance(time.Minute)

		// 22 KiB make a backup due, but it fails. The deltas are still uploaded.
		m.noMemory.Store(true)
		m.archiveKiB(11)
		m.archiveKiB(11)
		m.wantReplay(1, 22)
		status := m.archiver.Status()
		wantContains(t, "Problem", status.Problem, "no memory")
		if status.NeedsBackup {
			t.Error("NeedsBackup = true, want false, because the first backup is still usable")
		}

		// The next attempt succeeds, and resets the replay size.
		m.noMemory.Store(false)
		advance(10 * time.Second)
		m.wantReplay(2, 0)
		if status := m.archiver.Status(); status.Problem != "" {
			t.Errorf("after a successful backup: Problem = %q, want none", status.Problem)
		}
	})
}

// slowSnapshots takes a second to list the archive, and five seconds to store a snapshot.
type slowSnapshots struct{ objectstore.Store }

func (s slowSnapshots) Each(ctx context.Context, dir string, visit func(objectstore.Object)) error {
	<-time.After(time.Second)
	return s.Store.Each(ctx, dir, visit)
}

func (s slowSnapshots) Put(ctx context.Context, name string, content io.Reader, maxBytes int64) error {
	<-time.After(5 * time.Second)
	return s.Store.Put(ctx, name, content, maxBytes)
}

// Writes during a backup count toward the next backup. A delta ends at exactly the state that the backup contains.
func TestWritesDuringABackupCountTowardTheNext(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		repository := nodetest.NewRepository(t)
		repository.Store = slowSnapshots{repository.Store}
		m := startLeader(t, repository, smallPolicy())

		// Write about 18 KiB in 15 s. The backup becomes due at 10 KiB, so the writes continue while it runs. Each
		// revision is followed by a role change, so that a delta with the wrong end would have different roles than the
		// backup. The odd pause keeps the writes from coinciding with uploads.
		for i := range 60 {
			m.put(strings.Repeat("v", 300), "k")
			m.apply(command.Command{Auth: &auth.Change{Op: auth.AddRole, Role: fmt.Sprint(i)}})
			advance(251 * time.Millisecond)
		}
		advance(5 * uploadInterval)

		b := m.branch()
		replay := b.Replay()
		if len(b.Backups) != 2 {
			t.Errorf("got %d backups, want 2", len(b.Backups))
		}
		if got := *m.archiver.Status().ReplayBytes; got == 0 || got != replay.Bytes {
			t.Errorf("ReplayBytes = %d, want %d, which must not be 0", got, replay.Bytes)
		}

		endsAtBase := func(d format.Delta) bool {
			return d.End == replay.Base.Position && d.AuthVersion == replay.Base.AuthVersion
		}
		if !slices.ContainsFunc(b.Deltas, endsAtBase) {
			t.Errorf("no delta ends with the state of revision %d", replay.Base.Revision)
		}
	})
}

// appendOnly is an object store that denies deletions until mayDelete is set. It stamps manifests and deltas with the
// simulated time.
type appendOnly struct {
	objectstore.Store
	mayDelete atomic.Bool
}

func (s *appendOnly) PutIfAbsent(ctx context.Context, name string, content []byte) error {
	if err := s.Store.PutIfAbsent(ctx, name, content); err != nil {
		return err
	}
	return os.Chtimes(s.String()+"/"+name, time.Now(), time.Now())
}

func (s *appendOnly) Delete(ctx context.Context, name string) error {
	if !s.mayDelete.Load() {
		return objectstore.ErrInaccessible
	}
	return s.Store.Delete(ctx, name)
}

// The leader prunes the archive even if manual backups keep the replay short. If the credentials do not permit
// deletion, the status reports that, but archiving continues.
func TestLeaderPrunes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		repository := nodetest.NewRepository(t)
		store := &appendOnly{Store: repository.Store}
		repository.Store = store
		policy := smallPolicy()
		policy.KeepFor = 2 * time.Minute
		m := startLeader(t, repository, policy)

		// Take a manual backup every minute, for more than three retention periods. The replay never reaches its limit,
		// so the leader takes its own backups only to be able to prune.
		const manual = 7
		for i := range manual {
			m.archiveKiB(1)
			m.backUp(fmt.Sprint("manual", i), "")
			advance(time.Minute)
		}
		status := m.archiver.Status()
		if status.PruneProblem == "" {
			t.Error("while deletions are denied: PruneProblem is empty, want the error")
		}
		if status.Problem != "" {
			t.Errorf("while deletions are denied: Problem = %q, want none", status.Problem)
		}

		// Once deletions are allowed, the next attempt removes the start of the archive, which was at revision 1.
		store.mayDelete.Store(true)
		advance(policy.PruneInterval)
		b := m.branch()
		automatic := b.ArchiveBackups()
		if automatic[0].Revision == 1 {
			t.Error("the first automatic backup still exists, want it to be pruned")
		}
		if b.Deltas[0].Start.Revision == 1 {
			t.Error("the first delta still exists, want it to be pruned")
		}
		if got := len(b.Backups) - len(automatic); got != manual {
			t.Errorf("%d manual backups remain, want %d", got, manual)
		}

		status = m.archiver.Status()
		if status.PruneProblem != "" {
			t.Errorf("after pruning: PruneProblem = %q, want none", status.PruneProblem)
		}
		if status.Notice != "" {
			t.Errorf("after pruning: Notice = %q, want none", status.Notice)
		}

		// The oldest state within the retention period must still be restorable.
		nodetest.Expect(t, nil)(m.restoredRevision(time.Now().Add(-policy.KeepFor).Truncate(time.Second)))
	})
}

// Once a schedule with a limit has stopped, the leader takes the backups that it needs in order to prune, and prunes.
func TestLeaderTakesOverFromAStoppedSchedule(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		policy := smallPolicy()
		policy.KeepFor = 2 * time.Minute
		m := startLeader(t, nodetest.NewRepository(t), policy)
		request := backup.Request{
			Name:     "before-upgrade",
			Schedule: "daily",
			Keep:     prune.Keep{MaxAge: time.Minute},
			Source:   backup.StoreSource{Store: m.store, Cluster: clusterID, SortBytes: 1 << 20, Barrier: m.barrier},
		}
		if keep := m.repository.MustCreate(request).Keep; keep != (format.Keep{}) {
			t.Errorf("with the first cluster version, Keep = %+v, want it to be omitted", keep)
		}
		nodetest.Expect(t, nil)(prune.DeleteBackup(t.Context(), m.repository.Repository, clusterID, request.Name))

		m.apply(command.Command{Version: version.Highest, Versions: &command.VersionChange{
			Members: []command.MemberVersions{{Member: 1, Supported: version.Supported()}},
			Raise:   true,
		}})
		request.Name = "scheduled"
		scheduled := m.repository.MustCreate(request)

		// archiveStart writes for several retention periods, and returns the revision at which the archive then starts.
		// Files have real times, so it makes the existing files older in step with the simulated clock.
		archiveStart := func() int64 {
			for range 8 {
				m.put("v", "k")
				advance(time.Minute)
				for _, file := range m.repository.Files("backups") {
					makeOlder(t, file, time.Minute)
				}
			}
			return m.branch().Deltas[0].Start.Revision
		}
		if got := archiveStart(); got != 1 {
			t.Errorf("while the schedule may still run, the archive starts at revision %d, want 1", got)
		}
		if !m.archiver.Status().SchedulesHaveLimits {
			t.Error("SchedulesHaveLimits = false, want true")
		}

		const pause = 100 * 24 * time.Hour
		m.put("v", "k")
		m.repository.MustCreate(backup.Request{Name: "automatic", Schedule: format.AnySchedule, Source: request.Source})
		m.clockOffset.Store(int64(pause))
		for _, file := range m.repository.Files("backups") {
			makeOlder(t, file, pause)
		}
		if got := archiveStart(); got == 1 {
			t.Error("after the schedule has stopped, the first delta still exists, want it to be pruned")
		}
		nodetest.Expect(t, nil)(m.repository.ReadManifest(t.Context(), clusterID, scheduled.Name))
		nodetest.Expect(t, nil)(m.restoredRevision(time.Now().Add(pause - policy.KeepFor).Truncate(time.Second)))
	})
}

func makeOlder(t *testing.T, file string, by time.Duration) {
	info, err := os.Stat(file)
	nodetest.NoError(t, err)
	nodetest.NoError(t, os.Chtimes(file, time.Time{}, info.ModTime().Add(-by)))
}

// A damaged backup is a pruning problem until it is deleted.
func TestLeaderReportsADamagedBackup(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := startLeader(t, nodetest.NewRepository(t), smallPolicy())
		m.backUp("manual", "")
		manual, err := m.repository.ReadManifest(t.Context(), clusterID, "manual")
		nodetest.NoError(t, err)

		nodetest.NoError(t, m.repository.Store.Delete(t.Context(), manual.DataPath()))
		advance(smallPolicy().PruneInterval)
		if got, want := m.archiver.Status().PruneProblem, "damaged, such as manual"; !strings.Contains(got, want) {
			t.Errorf("PruneProblem = %q, want it to contain %q", got, want)
		}

		nodetest.Expect(t, nil)(prune.DeleteBackup(t.Context(), m.repository.Repository, clusterID, "manual"))
		advance(smallPolicy().PruneInterval)
		if got := m.archiver.Status().PruneProblem; got != "" {
			t.Errorf("after the deletion: PruneProblem = %q, want none", got)
		}
	})
}

// A large number of deltas makes a backup due even if their total size does not. Each new leader continues the previous
// leader's count.
func TestManySmallDeltasTriggerABackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		policy := archive.DefaultPolicy()
		policy.MaxReplayDeltas = 10
		m := startLeader(t, nodetest.NewRepository(t), policy)

		// Each write gets a delta of its own. The leader changes every 4 writes, so no leader reaches the limit by
		// itself.
		for write := range 60 {
			m.term.Store(uint64(1 + write/4))
			m.put("v", "k")
			advance(2 * uploadInterval)

			// One more delta makes the backup due, and another may be uploaded before the backup starts.
			if got, want := m.branch().Replay().Deltas, policy.MaxReplayDeltas+2; got > want {
				t.Fatalf("after %d writes a restore replays %d deltas, want at most %d", write+1, got, want)
			}
		}

		// The 60 writes need several backups besides the initial backup.
		if got, want := len(m.branch().Backups), 4; got < want {
			t.Errorf("the archive has %d backups, want at least %d", got, want)
		}
	})
}
