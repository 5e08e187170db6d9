package replica

import (
	"fmt"
	"testing"

	pebblefs "github.com/cockroachdb/pebble/v2/vfs"
)

// loseStore gives a crashed member an empty disk for its store. The member keeps its log.
func (h *host) loseStore() {
	h.disk = pebblefs.NewCrashableMem()
}

// load writes n values on the leader, and waits until all members have applied them.
func (w *world) load(n int) {
	w.t.Helper()
	for i := range n {
		w.until("a leader", func() bool { return w.leader() != nil })
		l := w.leader()
		p, err := l.put(fmt.Sprint("k", i), "v")
		l.must(err)
		w.outcome(p)
	}
	w.settleAndCheckEqual()
}

// If one or two of three members lose their stores, the stores are rebuilt from a peer's snapshot. The members keep
// their logs, and compact them up to the snapshot.
func TestStoresAreRebuilt(t *testing.T) {
	for n := 1; n <= 2; n++ {
		// Write enough for all members to compact their logs, so that a store cannot be rebuilt from its own log.
		w := newCluster(t, 12, 3, Tuning{KeepEntries: 8})
		w.load(60)
		damaged := w.followers()[:n]
		for _, h := range damaged {
			h.crash()
			h.loseStore()
		}

		for _, h := range damaged {
			h.start()
			if b := h.replica.BasicStatus(); !b.Rebuilding || b.First < 2 || h.replica.Applied() != 0 {
				t.Fatalf("member %d: status = %+v, want it rebuilding with a compacted log and an empty store", h.id, b)
			}
		}

		// Wait until the snapshots are installed and the compactions that follow them are done.
		w.until("the stores are rebuilt", func() bool {
			for _, h := range damaged {
				if h.replica.BasicStatus().Rebuilding || h.replica.pendingCompaction != nil || len(h.compactions) > 0 {
					return false
				}
			}
			return true
		})

		// The rebuilt members take part in further writes, and their new state survives another crash.
		w.load(10)
		for _, h := range damaged {
			if h.installed == 0 {
				t.Errorf("member %d installed no snapshot, want at least one", h.id)
			}
			first := h.replica.BasicStatus().First
			h.crash()
			h.start()
			status := h.replica.BasicStatus()
			if status.Rebuilding {
				t.Errorf("member %d: Rebuilding = true after another restart, want false", h.id)
			}
			if status.First < first {
				t.Errorf("member %d: First after another restart = %d, want at least %d", h.id, status.First, first)
			}
		}

		w.settleAndCheckEqual()
	}
}
