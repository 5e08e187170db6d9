package archive_test

import (
	"fmt"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/command"
)

// These tests use soloMember from archive_test.go, which runs an Archiver without Raft on a simulated clock. A nonzero
// term makes the member the leader, and advance moves the clock forward.

func liveHeapBytes() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// Each second, a member records a mark with the current revision and users. If an administrator adds one user per
// second, every mark has its own user list. A follower must not keep all of these lists, but it must keep the recent
// marks in case it becomes the leader.
func TestMarksHoldFewEarlierUsers(t *testing.T) {
	const (
		users          = 1000
		maxGrowthBytes = 20 << 20 // including the store's memtables
	)

	synctest.Test(t, func(t *testing.T) {
		m := startSolo(t, nodetest.NewRepository(t))
		m.term.Store(1)
		advance(5 * uploadInterval)
		m.term.Store(0)

		before := liveHeapBytes()
		for i := range users {
			add := auth.Change{Op: auth.AddUser, User: fmt.Sprint("user-", i), NoPassword: true}
			m.apply(command.Command{Auth: &add})
			advance(time.Second)
		}
		if got := liveHeapBytes() - before; got > maxGrowthBytes {
			t.Errorf("the heap has grown by %d bytes, want at most %d", got, maxGrowthBytes)
		}

		elected := time.Now()
		m.term.Store(2)
		advance(5 * uploadInterval)
		if _, ok := m.marks(elected)[-30]; !ok {
			t.Error("the archive has no mark from 30 s before the election, want one")
		}
	})
}
