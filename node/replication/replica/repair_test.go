package replica

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	pebblefs "github.com/cockroachdb/pebble/v2/vfs"

	"raftsman.dev/node/disk/vfs/vfstest"
	"raftsman.dev/node/disk/wal"
	"raftsman.dev/node/raft"
)

// fixedSalt keeps the bytes of the logs the same in every run.
func fixedSalt() uint64 { return 0x5a17 }

// walOptions returns the log's options, with the position that the store covers.
func (h *host) walOptions() wal.Options {
	o := wal.Options{Create: h.boot == 1, Random: fixedSalt, SegmentBytes: 16 << 10, KeepBytes: 256}
	if applied := h.store.Applied(); applied.Index > 0 {
		start, err := LogStartOf(applied)
		h.must(err)
		o.Covered = start
	}
	return o
}

// corruptEntries flips a bit in some entries of the log that the store has not applied. If this would cost more than
// their content, as in a write that is not known to be durable, the disk stays unchanged.
func (h *host) corruptEntries() {
	h.loseEntries = false
	sound := h.log.Crash(h.w.rng) // a copy of the disk, on which everything is durable
	want, err := h.read(sound)
	h.must(err)
	last := want.LogStart.Position.Index + raft.Index(len(want.Entries))

	for _, e := range want.Entries {
		if uint64(e.Index) > h.store.Applied().Index && e.Index+8 <= last && h.w.rng.IntN(2) == 0 {
			h.flip(e)
		}
	}

	got, err := h.read(h.log.Crash(h.w.rng))
	if err != nil || got.Hard != want.Hard || got.LogStart.Position.Index+raft.Index(len(got.Entries)) != last {
		h.log = sound
	}
}

// read opens a log to return its contents.
func (h *host) read(disk *vfstest.Mem) (raft.Restored, error) {
	log, restored, err := wal.Open(disk, "log", h.walOptions())
	if err == nil {
		h.must(log.Close())
	}
	return restored, err
}

// flip damages all copies of an entry on the disk.
func (h *host) flip(e raft.Entry) {
	names, err := h.log.List("log")
	h.must(err)
	for _, name := range names {
		f, err := h.log.Open("log/" + name)
		h.must(err)
		size, err := f.Size()
		h.must(err)
		b := make([]byte, size)
		_, err = f.ReadAt(b, 0)
		h.must(err)
		if at := bytes.Index(b, e.AppendTo(nil)); at >= 0 {
			_, err = f.WriteAt([]byte{b[at+24] ^ 0x40}, int64(at+24))
			h.must(errors.Join(err, f.Sync()))
		}

		h.must(f.Close())
	}
}

func (h *host) loseStore() {
	h.disk = pebblefs.NewCrashableMem()
}

// load writes values until logs have been compacted.
func (w *world) load(n int) {
	w.t.Helper()
	for i := range n {
		w.until("a leader", func() bool { return w.leader() != nil })
		l := w.leader()
		p, err := l.put(fmt.Sprint("k", i), "v")
		l.must(err)
		w.outcome(p)
	}
	w.checkEqual()
}

// followers returns all members but the leader.
func (w *world) followers() []*host {
	var all []*host
	for _, id := range w.ids {
		if w.hosts[id] != w.leader() {
			all = append(all, w.hosts[id])
		}
	}
	return all
}

// TestLostEntriesAreRepaired: a member whose disk has lost entries gets them from its peers and applies them. It needs
// no snapshot.
func TestLostEntriesAreRepaired(t *testing.T) {
	w := newCluster(t, 11, 3, Tuning{})
	w.load(40)
	h := w.followers()[0]
	h.crash()
	h.loseEntries = true
	h.start()
	lost := h.replica.BasicStatus().Lost
	if lost == 0 {
		t.Fatal("no entry was lost: the test proves nothing")
	}

	w.until("repair", func() bool { return h.replica.BasicStatus().Repaired == uint64(lost) })
	w.checkEqual()
	if h.installed > 0 {
		t.Errorf("%d snapshots were installed, want none", h.installed)
	}
}

// TestStoresAreRebuilt: one lost store, or two of three at once, are rebuilt from a peer's snapshot. The logs are kept
// and compacted up to the snapshot.
func TestStoresAreRebuilt(t *testing.T) {
	for n := 1; n <= 2; n++ {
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
				t.Fatalf("member %d: %+v, want it to wait for a snapshot", h.id, b)
			}
		}

		w.until("stores", func() bool {
			for _, h := range damaged {
				if h.replica.BasicStatus().Rebuilding || h.replica.pendingCompaction != nil || len(h.compactions) > 0 {
					return false
				}
			}
			return true
		})

		w.load(10)
		for _, h := range damaged {
			if h.installed == 0 {
				t.Errorf("member %d has a store again without a snapshot", h.id)
			}
			first := h.replica.BasicStatus().First
			h.crash()
			h.start()
			if b := h.replica.BasicStatus(); b.Rebuilding || b.First < first {
				t.Errorf("member %d after one more restart: %+v, its log began at %d before", h.id, b, first)
			}
		}

		w.checkEqual()
	}
}
