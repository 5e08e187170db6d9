package wal

import (
	"errors"
	"math/rand/v2"
	"syscall"
	"testing"

	"raftsman.dev/hack/seeds"
	"raftsman.dev/node/disk/vfs/vfstest"
	"raftsman.dev/node/raft"
)

// Log.Reserve preallocates the next segment as a "spare" file, so that a full disk is detected before a write needs the
// space. The tests use segments of 4096 bytes, and compare the log with the model of a workload (model_test.go).

// With preallocated segments, a power loss at any step leaves all acknowledged data and nothing else. A spare segment
// is never read as part of the log, and Reserve works after the restart.
func TestSpareAndPowerLoss(t *testing.T) {
	for seed := range uint64(seeds.Count(8)) {
		disk := vfstest.NewMem()
		o := &workload{rng: rand.New(rand.NewPCG(seed, 9)), lostContent: map[raft.Index]raft.Entry{}}
		l, _, err := Open(disk, "log", Options{SegmentBytes: 4096, Create: true, Salt: testSalt})
		if err != nil {
			t.Fatal(err)
		}

		for step := range 60 {
			// Skip every third Reserve, so that some segments are created without a spare.
			if step%3 > 0 {
				if err := l.Reserve(); err != nil {
					t.Fatal(err)
				}
			}
			if err := o.step(l); err != nil {
				t.Fatal(err)
			}
			for outcome := range uint64(4) {
				after := disk.Crash(rand.New(rand.NewPCG(seed, outcome)))
				again, got, err := Open(after, "log", Options{SegmentBytes: 4096, Salt: testSalt})
				if err != nil {
					t.Fatalf("seed %d, step %d, outcome %d: Open error = %v, want nil", seed, step, outcome, err)
				}
				if !o.model.equal(got) {
					t.Fatalf("seed %d, step %d, outcome %d: found %d entries, want the model's %d",
						seed, step, outcome, len(got.Entries), len(o.model.entries))
				}
				if err := again.Reserve(); err != nil {
					t.Fatal(err)
				}

				checkAppendSurvivesCrash(t, after, again, got)
			}
		}
	}
}

// Reserve reports a full disk while the current segment still has room. Once that room is used up too, Append fails
// without writing anything, and succeeds again when there is space. Compact frees space.
func TestLogRecoversFromFullDisk(t *testing.T) {
	disk := vfstest.NewMem()
	o := &workload{rng: rand.New(rand.NewPCG(1, 9)), lostContent: map[raft.Index]raft.Entry{}}
	l, _, err := Open(disk, "log", Options{SegmentBytes: 4096, Create: true, Salt: testSalt})
	if err != nil {
		t.Fatal(err)
	}

	// The disk has room for the current segment and one spare, but not for a third segment.
	disk.SetSize(2*4096 + 1000)
	if err := l.Reserve(); err != nil {
		t.Fatal(err)
	}

	// Append until the disk is full. Reserve starts to fail as soon as the log has moved into the spare.
	appends, warnings := 0, 0
	for {
		b := raft.Batch{Entries: []raft.Entry{entry(int(o.model.last().Index)+1, 1, "0123456789")}}
		err := l.Append([]raft.Batch{b})
		if errors.Is(err, ErrNoSpace) {
			break
		}
		if err != nil || appends > 1000 {
			t.Fatalf("after %d appends: got %v, want ErrNoSpace within 1000 appends", appends, err)
		}

		o.model.apply(b)
		appends++
		if errors.Is(l.Reserve(), ErrNoSpace) {
			warnings++
		}
	}

	if warnings < 10 {
		t.Errorf("Reserve reported the full disk for the last %d of %d appends, want at least 10", warnings, appends)
	}

	// The failed Append has changed nothing, in memory or on disk.
	checkRead(t, l, o)
	_, got, err := Open(disk.Crash(rand.New(rand.NewPCG(1, 1))), "log", Options{SegmentBytes: 4096, Salt: testSalt})
	if err != nil || !o.model.equal(got) {
		t.Fatalf("a restart on the full disk finds %d entries, want %d: %v",
			len(got.Entries), len(o.model.entries), err)
	}

	// With more space, the same log continues in a third segment.
	disk.SetSize(1 << 20)
	b := raft.Batch{Entries: []raft.Entry{entry(int(o.model.last().Index)+1, 1, "0123456789")}}
	if err := errors.Join(l.Append([]raft.Batch{b}), l.Reserve()); err != nil {
		t.Fatalf("Append and Reserve once there is space: error = %v, want nil", err)
	}

	o.model.apply(b)
	checkRead(t, l, o)

	// Compacting the whole log frees the first two segments.
	before, _, _ := disk.Free(".")
	if err := l.Compact(raft.LogStart{Position: o.model.last()}); err != nil {
		t.Fatal(err)
	}
	if after, _, _ := disk.Free("."); after < before+2*4096 {
		t.Errorf("Compact freed %d bytes, want at least two segments (%d)", after-before, 2*4096)
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
}

// If a segment cannot be allocated and its file cannot be removed either, the error does not match ErrNoSpace, because
// a retry would not help. A restart finds all acknowledged data.
func TestNoSpaceAndNoRemoval(t *testing.T) {
	disk := vfstest.NewMem()
	faulty := vfstest.NewFaulty(disk)
	l, _, err := Open(faulty, "log", Options{SegmentBytes: 4096, Create: true, Salt: testSalt})
	if err != nil {
		t.Fatal(err)
	}

	o := &workload{rng: rand.New(rand.NewPCG(1, 9)), lostContent: map[raft.Index]raft.Entry{}}

	// The disk has no room for a second segment.
	disk.SetSize(4096 + 1000)
	faulty.Set(vfstest.Rule{Ops: vfstest.OpRemove, Err: syscall.EIO})
	for err == nil && len(o.model.entries) < 1000 {
		b := raft.Batch{Entries: []raft.Entry{entry(int(o.model.last().Index)+1, 1, "0123456789")}}
		if err = l.Append([]raft.Batch{b}); err == nil {
			o.model.apply(b)
		}
	}

	if !errors.Is(err, syscall.EIO) || errors.Is(err, ErrNoSpace) || len(o.model.entries) == 0 {
		t.Fatalf("after %d appends: %v, want EIO and not ErrNoSpace", len(o.model.entries), err)
	}

	// The size 0 removes the limit.
	disk.SetSize(0)
	again, got, err := Open(disk, "log", Options{SegmentBytes: 4096, Salt: testSalt})
	if err != nil || !o.model.equal(got) {
		t.Fatalf("a restart finds %d entries, want %d: %v", len(got.Entries), len(o.model.entries), err)
	}

	checkAppendSurvivesCrash(t, disk, again, got)
}

// If the spare segment cannot be renamed, Append must fail, because Open would not read a write in the spare file.
func TestFailedRenameOfSpare(t *testing.T) {
	faulty := vfstest.NewFaulty(vfstest.NewMem())
	l, _, err := Open(faulty, "log", Options{SegmentBytes: 4096, Create: true, Salt: testSalt})
	must(t, err)

	// Only one such entry fits into a segment, so the second entry needs the spare.
	large := string(make([]byte, 2500))
	must(t, l.Reserve(), l.Append([]raft.Batch{{Entries: []raft.Entry{entry(1, 1, large)}}}))

	faulty.Set(vfstest.Rule{Ops: vfstest.OpRename, Err: syscall.EIO})
	if err := l.Append([]raft.Batch{{Entries: []raft.Entry{entry(2, 1, large)}}}); !errors.Is(err, syscall.EIO) {
		t.Errorf("Append that needs the spare segment: got %v, want EIO", err)
	}
}

// checkAppendSurvivesCrash appends an entry to a newly opened log, and checks that the entry survives another power
// loss.
func checkAppendSurvivesCrash(t *testing.T, disk *vfstest.Mem, l *Log, got raft.Restored) {
	t.Helper()
	w := model{start: got.LogStart, hard: got.Hard, entries: got.Entries}
	b := raft.Batch{Entries: []raft.Entry{entry(int(w.last().Index)+1, int(w.last().Term)+1, "after")}}
	w.apply(b)
	if err := l.Append([]raft.Batch{b}); err != nil {
		t.Fatal(err)
	}

	_, again, err := Open(disk.Crash(rand.New(rand.NewPCG(1, 1))), "log", Options{SegmentBytes: 4096, Salt: testSalt})
	if err != nil || !w.equal(again) {
		t.Fatalf("after recovery and one append: found %d entries, want %d: %v",
			len(again.Entries), len(w.entries), err)
	}
}
