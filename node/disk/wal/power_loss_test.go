package wal

import (
	"errors"
	"math/rand/v2"
	"syscall"
	"testing"

	"raftsman.dev/hack/seeds"
	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/disk/vfs/vfstest"
	"raftsman.dev/node/raft"
)

// These tests use a workload (model_test.go), which applies random operations both to a log and to a model of its
// content. workload.model is the acknowledged state, and workload.tried is the state if the interrupted operation had
// succeeded. After a power loss, the log must be in one of these two states. An entry is "lost" if its content is
// damaged, but its position and checksum are known.

var errPower = errors.New("simulated power loss")

// session opens the log on fsys, and performs random operations. One step in 15 is a restart, after which the log must
// match the model. session returns the first error from fsys.
func (o *workload) session(t *testing.T, fsys vfs.FS, opts Options, steps int) error {
	t.Helper()
	var l *Log
	defer func() {
		if l != nil {
			_ = l.Close() // may fail after an injected error
		}
	}()

	for i := range steps {
		if l == nil {
			o.tried = o.model
			again, got, err := Open(fsys, "log", opts)
			if err != nil {
				return err
			}
			l = again
			o.model.check(t, got, "step %d: after a restart", i)
		}

		if o.rng.IntN(15) == 0 {
			must(t, l.Close())
			l = nil
			continue
		}

		o.tried = o.model
		if err := o.step(l); err != nil {
			return err
		}
	}

	return nil
}

// newWorkload returns a workload and its disk. For every third seed, the disk holds a log with lost entries, so that
// there is something to repair. For other seeds it is empty.
func newWorkload(t *testing.T, seed uint64) (*workload, *vfstest.Mem) {
	o := &workload{rng: rand.New(rand.NewPCG(seed, 2)), lostContent: map[raft.Index]raft.Entry{}}
	if seed%3 != 0 {
		return o, vfstest.NewMem()
	}
	im := o.loseWrite(t)
	return o, im.disk(t)
}

// loseWrite returns the files of a log in which one write is corrupt, so that its entries 3 to 6 are lost. It sets the
// model to match. At random, a new leader in term 3 has since replaced entry 6 and appended entry 7.
func (o *workload) loseWrite(t *testing.T) image {
	t.Helper()
	disk := vfstest.NewMem()
	l, _, err := Open(disk, "log", Options{SegmentBytes: 4096, Create: true, Salt: testSalt})
	must(t, err)

	write := func(batch raft.Batch) int64 {
		o.model.apply(batch)
		must(t, l.Append([]raft.Batch{batch}))
		return l.offset
	}

	from := write(raft.Batch{
		Hard:    &raft.HardState{Term: 3, Vote: 9},
		Entries: []raft.Entry{entry(1, 1, "one"), entry(2, 1, "two")},
	})
	to := write(raft.Batch{
		Entries: []raft.Entry{entry(3, 1, "three"), entry(4, 2, "four"), entry(5, 2, "five"), entry(6, 2, "six")},
	})
	if o.rng.IntN(2) == 0 {
		write(raft.Batch{Entries: []raft.Entry{entry(6, 3, "another six"), entry(7, 3, "seven")}})
	}

	must(t, l.Seal(), l.Close())
	im := imageOf(t, disk)
	// Flip a bit inside the second write, which lies between the offsets from and to.
	im[segmentName(1)][from+(to-from)*2/3] ^= 4
	o.markLostRange(3, 6)
	return im
}

// markLostRange marks the entries from first to last as lost in the model. It skips entries in term 3, which loseWrite
// has written after the corrupt write.
func (o *workload) markLostRange(first, last raft.Index) {
	for i, e := range o.model.entries {
		if first <= e.Index && e.Index <= last && e.Term <= 2 {
			o.lostContent[e.Index] = e
			o.model.entries[i] = lostOf(e)
		}
	}
}

func lostOf(e raft.Entry) raft.Entry {
	return raft.Entry{Index: e.Index, Term: e.Term, Sum: e.Sum, Kind: raft.EntryLost}
}

// The test cuts the power at every disk operation of several seeded workloads. Half of the interrupted writes are torn,
// and each power loss is tried with several outcomes for the unsynced data. The power may fail again while the log is
// being opened. Open must succeed and return all acknowledged data, with nothing invented and no additional entry lost.
func TestPowerLoss(t *testing.T) {
	const steps = 45
	for seed := range uint64(seeds.Count(9)) {
		// after is the number of disk operations that succeed. It grows until the whole session completes.
		for after := 0; ; after++ {
			o, disk := newWorkload(t, seed)
			powerLoss := vfstest.Rule{Ops: vfstest.OpChange, After: after, Err: errPower, Torn: after%2 == 0}
			faulty := vfstest.NewFaulty(disk, powerLoss)
			opts := Options{SegmentBytes: 4096, Create: true, Salt: testSalt}
			err := o.session(t, faulty, opts, steps)
			if err != nil && !errors.Is(err, errPower) {
				t.Fatalf("seed %d, power lost after %d operations: got %v, want no other error", seed, after, err)
			}

			for outcome := range uint64(3) {
				o.checkRecovery(t, disk.Crash(rand.New(rand.NewPCG(seed, outcome))), seed, after)
			}

			// The session has completed without a power loss, so every operation has been tried.
			if err == nil {
				if after < steps {
					t.Fatalf("seed %d: power was lost at %d operations, want at least %d", seed, after, steps)
				}
				break
			}
		}
	}
}

// checkRecovery opens the log after a power loss and checks its content. It then checks that a new entry survives
// another power loss. seed and after identify the test case.
func (o *workload) checkRecovery(t *testing.T, disk *vfstest.Mem, seed uint64, after int) {
	t.Helper()
	rng := rand.New(rand.NewPCG(seed, uint64(after)))

	// If nothing was acknowledged yet, the power may have failed before the log was created.
	isNew := o.model.last().Index == 0 && o.model.hard == raft.HardState{}
	opts := Options{SegmentBytes: 4096, Create: isNew, Salt: testSalt}

	// In six of eight cases, the power fails again after the first n disk operations of Open.
	if n := rng.IntN(8); n < 6 {
		l, got, err := Open(vfstest.NewFaulty(disk, vfstest.Rule{
			Ops:   vfstest.OpChange,
			After: n,
			Err:   errPower,
			Torn:  true,
		}), "log", opts)
		if err == nil {
			o.checkEither(t, got, seed, after)
			must(t, l.Close())
		} else if !errors.Is(err, errPower) {
			t.Fatalf("seed %d, power lost after %d operations: Open error = %v, want nil or errPower", seed, after, err)
		}
		disk = disk.Crash(rng)
	}

	l, got, err := Open(disk, "log", opts)
	if err != nil {
		t.Fatalf("seed %d, power lost after %d operations: Open error = %v, want nil", seed, after, err)
	}

	o.checkEither(t, got, seed, after)
	w := model{start: got.LogStart, hard: got.Hard, entries: got.Entries}
	b := raft.Batch{Entries: []raft.Entry{entry(int(w.last().Index)+1, int(w.last().Term)+1, "after")}}
	w.apply(b)
	must(t, l.Append([]raft.Batch{b}))
	_, again, err := Open(disk.Crash(rng), "log", Options{SegmentBytes: 4096, Salt: testSalt})
	must(t, err)
	w.check(t, again, "seed %d, power lost after %d operations: after recovery and one append", seed, after)
}

// checkEither checks that the log has either the acknowledged state, or the state after the interrupted step.
func (o *workload) checkEither(t *testing.T, got raft.Restored, seed uint64, after int) {
	t.Helper()
	if !o.tried.equal(got) {
		o.model.check(t, got, "seed %d, power lost after %d operations", seed, after)
	}
}

// A first segment without a header is left over from an interrupted creation. It is replaced, and the new log is
// durable.
func TestInterruptedCreation(t *testing.T) {
	disk := image{segmentName(1): make([]byte, 4096)}.disk(t)
	l, got, err := Open(disk, "log", Options{SegmentBytes: 4096, Create: true, Salt: testSalt})
	must(t, err)
	checkAppendSurvivesCrash(t, disk, l, got)
}

// The error from a failed sync or write contains the file name and the operating system's error.
func TestFailedSyncErrorContainsFileName(t *testing.T) {
	for name, rule := range map[string]vfstest.Rule{
		"sync":           {Ops: vfstest.OpSync, Err: syscall.EIO},
		"write":          {Ops: vfstest.OpWrite, Err: syscall.EIO},
		"write of zeros": {Ops: vfstest.OpWrite, After: 1, Err: syscall.EIO},
	} {
		faulty := vfstest.NewFaulty(vfstest.NewMem())
		l, _, err := Open(faulty, "log", Options{SegmentBytes: 2 * zerosAheadBytes, Create: true, Salt: testSalt})
		must(t, err)
		faulty.Set(rule)

		// The log writes zeros ahead of its records (zeros.go). This entry reaches past them, so its Append makes a
		// second write for more zeros.
		beyondZeros := entry(1, 1, string(make([]byte, zerosAheadBytes+pageBytes)))
		err = l.Append([]raft.Batch{{Entries: []raft.Entry{beyondZeros}}})
		if !errors.Is(err, syscall.EIO) || !contains(err, "log/"+segmentName(1)) {
			t.Errorf("Append with a failing %s: got %v, want EIO with the name of the segment", name, err)
		}

		faulty.Set()
		if err := l.Append([]raft.Batch{{Entries: []raft.Entry{entry(1, 1, "x")}}}); !errors.Is(err, syscall.EIO) {
			t.Errorf("Append after the failure: got %v, want EIO again", err)
		}
	}
}
