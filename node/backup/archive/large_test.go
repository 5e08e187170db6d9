//go:build integration

package archive_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"raftsman.dev/node/backup"
	"raftsman.dev/node/backup/archive"
	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/store/command"
)

// These tests use soloMember from archive_test.go, which runs an Archiver without Raft on a simulated clock. A nonzero
// term makes the member the leader, and advance moves the clock forward.

// A restore first lists only the deltas that shortly precede the newest backup. If that backup is damaged, it lists the
// older deltas too, and starts from an older backup.
func TestFallbackInALongArchive(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := startSolo(t, nodetest.NewRepository(t))
		m.term.Store(1)
		advance(uploadInterval) // the first backup
		// Upload more deltas than a restore lists at first, so that the short listing does not reach the first backup.
		m.writeSlowlyFor((catalog.RecentDeltas + 10) * uploadInterval)

		source := backup.StoreSource{Store: m.store, Cluster: clusterID, SortBytes: 1 << 20, Barrier: m.barrier}
		newest := m.repository.MustCreate(backup.Request{Name: "newest", Source: source})
		m.writeSlowlyFor(2 * uploadInterval)

		nodetest.WhileDamaged(t, m.repository.Location(newest), func(bool) {
			m.wantNewestRestorable("with a damaged newest backup")
		})
	})
}

// A revision that is large enough to be compressed in several zstd frames is archived completely.
func TestLargeRevisionIsArchivedCompletely(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := startSolo(t, nodetest.NewRepository(t))
		m.term.Store(1)
		advance(3 * uploadInterval)

		// The deletion has 6 MiB of keys, but they compress well enough to fit in a delta. An idle leader uploads its
		// timestamps once a minute, so a time 90 s ago must be restorable.
		before := m.putAndDelete(6000, 8)
		advance(2 * time.Minute)
		got, err := m.restoredRevision(time.Now().Add(-90 * time.Second))
		if err != nil || got != before+1 {
			t.Errorf("restore = revision %d, %v, want revision %d", got, err, before+1)
		}
		if notice := m.archiver.Status().Notice; notice != "" {
			t.Errorf("Notice = %q, want none", notice)
		}
	})
}

// If a revision does not fit in a delta, the last second before it remains restorable, and the archive continues from a
// new backup.
func TestTooLargeRevisionLeavesAGap(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := startSolo(t, nodetest.NewRepository(t))
		m.term.Store(1)
		advance(3 * uploadInterval)

		// The deletion has 20 MiB of incompressible keys, and a delta may have at most 16 MiB after compression.
		before := m.putAndDelete(21_000, 1018)
		deleted := time.Now()
		advance(time.Minute)
		m.put("v", "later")
		advance(2 * time.Minute)

		m.wantHealthy("after the large deletion")
		wantContains(t, "Notice", m.archiver.Status().Notice, "gap")
		for at, want := range map[time.Time]int64{
			deleted.Add(-time.Second):         before,
			time.Now().Add(-90 * time.Second): before + 2, // after the deletion and the later put
		} {
			if got, err := m.restoredRevision(at); err != nil || got != want {
				t.Errorf("restored revision %d, want %d: %v", got, want, err)
			}
		}
	})
}

// TestDefaultReplayBound is TestReplayIsBounded with the default policy, and a store of 4 MiB.
func TestDefaultReplayBound(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { checkReplayBound(t, archive.DefaultPolicy(), 4<<20) })
}

// putAndDelete writes the given number of 1 KiB keys, each with randomBytes incompressible bytes. A few seconds later,
// it deletes all of them in one request. It returns the revision before the deletion.
func (m *soloMember) putAndDelete(keys, randomBytes int) int64 {
	random := rand.NewChaCha8([32]byte{})
	for i := 0; i < keys; {
		var some []string
		for ; i < keys && len(some) < 1000; i++ {
			key := make([]byte, 1<<10)
			_, _ = random.Read(key[6 : 6+randomBytes]) // it never fails
			copy(key, fmt.Sprintf("k%05d", i))
			some = append(some, string(key))
		}
		m.put("", some...)
	}
	advance(3 * uploadInterval)

	before := m.store.Revision()
	m.apply(command.Command{Txn: command.Txn{Success: []command.Op{{Delete: &command.DeleteRequest{
		Key: []byte("k"),
		End: []byte("l"),
	}}}}})
	return int64(before)
}
