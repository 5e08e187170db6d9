package kv

import (
	"errors"
	"math/rand/v2"
	"syscall"
	"testing"

	"raftsman.dev/hack/seeds"
	"raftsman.dev/node/store/engine/memory"
)

// TestPowerLossInMemory cuts the power just before or after each change to the in-memory engine's disk. Like
// TestPowerLoss, it checks that the store recovers to a valid state.
func TestPowerLossInMemory(t *testing.T) {
	for _, seed := range seeds.Of(t, 2) {
		// Run the same scenario again and again, with the power loss one disk change later each time, until it finishes
		// first. The failing change may or may not take effect. powerCut only records the reported indexes here.
		st, cuts := newScenario(t, seed), 0
		for ; ; cuts++ {
			rng := rand.New(rand.NewPCG(seed, uint64(cuts)))
			disk := memory.New()
			disk.Set(memory.Rule{Ops: memory.OpChange, After: cuts, Err: errPowerLoss, TakesEffect: rng.IntN(2) == 0})
			p := &powerCut{options: func() Options { return memoryOptions(disk) }}
			err := st.run(p)
			if err == nil {
				break
			}
			if !errors.Is(err, errPowerLoss) {
				t.Fatalf("seed %d, cut at %d: %v", seed, cuts, err)
			}

			found := disk.Crash(rng)
			st.checkRecovery(memoryOptions(found), p.mu.reportedDurable, p.mu.received, cuts)
			if n := len(found.Generations()); n != 1 {
				t.Fatalf("seed %d, cut at %d: %d databases are left, want 1", seed, cuts, n)
			}
		}
		if cuts < 30 {
			t.Fatalf("seed %d: tested %d crash points, want at least 30", seed, cuts)
		}
	}
}

// TestFailingDiskInMemory injects errors into all operations. Each call must return the injected error, not report
// corruption, and change nothing. Once the disk works again, the store must work too.
func TestFailingDiskInMemory(t *testing.T) {
	disk := memory.New()
	s := mustOpen(t, "s", memoryOptions(disk))
	defer mustClose(t, s)

	mustApply(t, s, puts(1, 9, letter, "v"))
	before := hashOf(t, s)
	next := puts(10, 12, letter, "w")
	for name, c := range map[string]struct {
		ops memory.Op
		do  func() error
	}{
		"commit": {memory.OpCommit, func() error { _, err := s.Apply(next, 0, nil); return err }},
		"look up": {memory.OpRead, func() error {
			_, err := s.Apply(puts(10, 10, func(uint64) string { return "new" }, "w"), 0, nil)
			return err
		}},
		"read":   {memory.OpRead, func() error { _, err := s.Read(t.Context(), get("a")); return err }},
		"list":   {memory.OpRead, func() error { _, err := s.Read(t.Context(), readAllKeys()); return err }},
		"flush":  {memory.OpSpace, s.Flush},
		"import": {memory.OpOpen, func() error { _, err := s.BeginImport(); return err }},
		"open":   {memory.OpOpen, func() error { _, err := Open("s", memoryOptions(disk)); return err }},
	} {
		for _, errno := range []syscall.Errno{syscall.ENOSPC, syscall.EIO} {
			disk.Set(memory.Rule{Ops: c.ops, Err: errno})
			if err := c.do(); !errors.Is(err, errno) || errors.Is(err, ErrCorrupt) {
				t.Errorf("%s: error = %v, want %v and not ErrCorrupt", name, err, errno)
			}
			disk.Set()
			if got := hashOf(t, s); got != before {
				t.Fatalf("a failed %s changed the state from %s to %s", name, before, got)
			}
		}
	}

	for _, r := range mustApply(t, s, next) {
		if r.Duplicate || r.Err != nil {
			t.Fatalf("result after the failed attempts = %+v, want no error and no duplicate", r)
		}
	}
}

// TestCorruptionIsFoundInMemory corrupts data at rest. The store must either fail to open or report the corruption when
// the data is read. It must never return a different state.
func TestCorruptionIsFoundInMemory(t *testing.T) {
	complete := memory.New()
	s := mustOpen(t, "s", memoryOptions(complete))
	mustApply(t, s, puts(1, 30, letter, "v"))
	if err := s.Flush(); err != nil {
		t.Fatal(err)
	}

	mustClose(t, s)
	// Corrupt a random block of a fresh copy each time. Depending on the block, either Open or the read finds it.
	atOpen, atRead := 0, 0
	for seed := range uint64(60) {
		disk := complete.Clone()
		if !disk.Corrupt(rand.New(rand.NewPCG(seed, 6))) {
			t.Fatal("Corrupt = false, want true")
		}

		var reported error
		o := memoryOptions(disk)
		o.OnCorruption = func(err error) { reported = err }
		s, err := Open("s", o)
		if err != nil {
			atOpen++
		} else {
			_, _, err = s.Hash(t.Context())
			atRead++
			mustClose(t, s)
		}

		if !errors.Is(err, ErrCorrupt) || !errors.Is(reported, ErrCorrupt) {
			t.Fatalf("seed %d: error = %v, and OnCorruption got %v; want ErrCorrupt for both", seed, err, reported)
		}
	}

	if atOpen == 0 || atRead == 0 {
		t.Fatalf("corruption was found %d times by Open and %d times by a read, want both above 0", atOpen, atRead)
	}

	complete.CorruptName()
	if _, err := Open("s", memoryOptions(complete)); !errors.Is(err, ErrCorrupt) {
		t.Fatalf("Open with a corrupt record of the current database: error = %v, want ErrCorrupt", err)
	}
}
