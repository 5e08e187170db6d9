package wal

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"

	"raftsman.dev/node/disk/vfs/vfstest"
	"raftsman.dev/node/raft"
)

// These tests damage the files of a log, and check what Open makes of them. recordLog writes a random log, whose parts
// are its segment headers and records. A corruptedLog is a copy with damage, and its method expected predicts the
// result of Open. All three are in recording_test.go.
//
// An entry is "lost" if its position is known but its content is not, and it can then be repaired with a peer's copy (a
// "fill"). Options.Covered is the position up to which the store has the data, so that damage up to there is harmless:
// Open "cuts" (compacts) the log at that position.

// corruptions returns functions that each damage one byte range of a log in a different way.
func corruptions() map[string]func(*corruptedLog, byteRange, *rand.Rand) {
	// block returns the aligned block of the given size in which the range starts.
	block := func(x *corruptedLog, s byteRange, size int64) []byte {
		b := x.files[segmentName(s.segment)]
		from := s.from / size * size
		return b[from:min(from+size, int64(len(b)))]
	}
	return map[string]func(*corruptedLog, byteRange, *rand.Rand){
		"flip": func(x *corruptedLog, s byteRange, rng *rand.Rand) {
			x.files[segmentName(s.segment)][s.from+rng.Int64N(s.to-s.from)] ^= 1 << rng.IntN(8)
		},
		"zero 512":  func(x *corruptedLog, s byteRange, _ *rand.Rand) { clear(block(x, s, 512)) },
		"zero 4096": func(x *corruptedLog, s byteRange, _ *rand.Rand) { clear(block(x, s, 4096)) },
		"zero part": func(x *corruptedLog, s byteRange, _ *rand.Rand) {
			clear(x.files[segmentName(s.segment)][s.from:s.to])
		},
		// The disk writes another part of the log to this place.
		"misdirect": func(x *corruptedLog, s byteRange, rng *rand.Rand) {
			parts := x.recording.parts()
			other := parts[rng.IntN(len(parts))]
			copy(x.files[segmentName(s.segment)][s.from:],
				x.recording.files[segmentName(other.segment)][other.from:other.to])
		},
		"truncate": func(x *corruptedLog, s byteRange, rng *rand.Rand) {
			name := segmentName(s.segment)
			x.files[name] = x.files[name][:s.from+rng.Int64N(s.to-s.from)]
		},
		"remove": func(x *corruptedLog, s byteRange, _ *rand.Rand) { delete(x.files, segmentName(s.segment)) },
		"unreadable": func(x *corruptedLog, s byteRange, _ *rand.Rand) {
			// A hole is a range that cannot be read. Round it outward to whole pages.
			x.holes = append(x.holes, byteRange{
				s.segment, s.from / pageBytes * pageBytes, (s.to-1)/pageBytes*pageBytes + pageBytes,
			})
		},
		"unreadable file": func(x *corruptedLog, s byteRange, _ *rand.Rand) {
			x.holes = append(x.holes, byteRange{s.segment, 0, math.MaxInt64})
		},
	}
}

// The test damages every record of several logs in every way. Each time, the result of Open must match that of the
// reference implementation, corruptedLog.expected: the whole log, a log with lost entries, or a corruption error with
// the disk unchanged.
func TestCorruption(t *testing.T) {
	seen := map[string]int{}
	for seed := range uint64(3) {
		r := recordLog(t, seed, 50)
		for at, part := range r.parts() {
			for name, corrupt := range corruptions() {
				affectsWholeFile := name == "remove" || name == "unreadable file"
				if affectsWholeFile && part.from != 0 {
					continue
				}

				rng := rand.New(rand.NewPCG(seed, uint64(at)))
				x := &corruptedLog{recording: r, files: r.files.clone()}
				corrupt(x, part, rng)

				// Open the log with an empty store, and with a store that covers part of the log.
				what := fmt.Sprintf("seed %d, %s at %v", seed, name, part)
				outcome := x.check(t, raft.LogStart{}, what)
				seen[name+": "+outcome]++

				covered := r.randomCovered(rng)
				outcome = x.check(t, covered, fmt.Sprintf("%s, covered %v", what, covered.Position))
				seen[name+", covered: "+outcome]++
			}
		}
	}

	// Make sure that the cases have exercised the important outcomes.
	for _, required := range []string{
		"flip: whole", "flip: lost", "zero 512: damage", "truncate: damage", "remove: damage", "zero 512, covered: cut",
		"remove, covered: cut", "unreadable: lost",
	} {
		if seen[required] == 0 {
			t.Errorf("no case had the outcome %q, want at least one", required)
		}
	}
}

// randomCovered returns the position of a random entry in the final log, for use as Options.Covered.
func (r *recording) randomCovered(rng *rand.Rand) raft.LogStart {
	// r.states holds the log's content after each write, by the number in that write's header.
	w := r.states[r.writes[len(r.writes)-1].head.number]
	if len(w.entries) == 0 {
		return w.start
	}
	return startAt(w.entries[rng.IntN(len(w.entries))].Position())
}

// disk returns a disk with the damaged files, on which reading the holes fails.
func (x *corruptedLog) disk(t *testing.T) *vfstest.Faulty {
	t.Helper()
	var rules []vfstest.Rule
	for _, h := range x.holes {
		r := vfstest.Rule{
			Ops:  vfstest.OpRead,
			Path: segmentName(h.segment),
			From: h.from,
			To:   h.to,
			Err:  syscall.EIO,
		}
		if h.to == math.MaxInt64 {
			r.Ops |= vfstest.OpOpen
		}
		rules = append(rules, r)
	}

	return vfstest.NewFaulty(x.files.disk(t), rules...)
}

// check opens the damaged log, compares the result with expected, and then calls repairAndAppend. It returns the kind
// of outcome: "whole", "lost" (some entries have no content), "cut" (the log was compacted up to covered) or "damage"
// (Open failed).
func (x *corruptedLog) check(t *testing.T, covered raft.LogStart, what string) string {
	t.Helper()
	want := x.expected(covered)
	disk := x.disk(t)
	opts := Options{SegmentBytes: 4096, Covered: covered, Salt: testSalt}
	l, got, err := Open(disk, "log", opts)
	// Open must fail if and only if the reference expects that, and only with ErrCorrupt or ErrMissing.
	if want.damaged || err != nil {
		if !want.damaged || (!errors.Is(err, ErrCorrupt) && !errors.Is(err, ErrMissing)) {
			t.Fatalf("%s: Open error = %v, want a corruption error = %v", what, err, want.damaged)
		}
		disk.Set()
		if !imageOf(t, disk).equal(x.files) {
			t.Fatalf("%s: Open reported corruption, but also changed the disk", what)
		}
		return "damage"
	}

	want.model.check(t, got, "%s", what)
	lastWrite := x.recording.writes[len(x.recording.writes)-1].head.number
	undamagedStart := x.recording.states[lastWrite].start.Position
	outcome := "whole"
	switch {
	case slices.ContainsFunc(want.model.entries, raft.Entry.Lost):
		outcome = "lost"
	case want.model.start.Position != undamagedStart && want.model.start.Position == covered.Position:
		outcome = "cut"
	}

	x.repairAndAppend(t, disk, l, want.model, opts, what)
	return outcome
}

// repairAndAppend reopens the log, restores its lost entries in two steps, and appends an entry. Each change must
// survive a restart.
func (x *corruptedLog) repairAndAppend(t *testing.T, disk *vfstest.Faulty, l *Log, w model, opts Options, what string) {
	t.Helper()
	var fills []raft.Entry
	content := x.allEntries()
	for _, e := range w.entries {
		if e.Lost() {
			fills = append(fills, content[e.Position()])
		}
	}

	if got := l.Stats().Lost; got != uint64(len(fills)) {
		t.Fatalf("%s: Stats.Lost is %d, want %d", what, got, len(fills))
	}

	half := len(fills) / 2
	last := w.last()
	// The first, empty batch only reopens the log.
	for step, b := range []raft.Batch{
		{}, {Repairs: fills[half:]}, {Repairs: fills[:half]}, {
			Entries: []raft.Entry{entry(int(last.Index)+1, int(last.Term)+1, "after")},
		},
	} {
		if !b.Empty() {
			w.apply(b)
			must(t, l.Append([]raft.Batch{b}))
		}
		must(t, l.Close())
		var got raft.Restored
		var err error
		if l, got, err = Open(disk, "log", opts); err != nil {
			t.Fatalf("%s: Open after repair step %d: error = %v, want nil", what, step, err)
		}
		w.check(t, got, "%s: after repair step %d", what, step)
	}

	must(t, l.Close())
}

// allEntries returns every entry that the log ever held.
func (x *corruptedLog) allEntries() map[raft.Position]raft.Entry {
	all := map[raft.Position]raft.Entry{}
	for _, state := range x.recording.states {
		for _, e := range state.entries {
			all[e.Position()] = e
		}
	}
	return all
}

// A CorruptionError refers to the damaged segment, not to its intact neighbor.
func TestCorruptionErrorRefersToDamagedSegment(t *testing.T) {
	disk := vfstest.NewMem()
	l, _, err := Open(disk, "log", Options{SegmentBytes: 4096, Create: true, Salt: testSalt})
	must(t, err)
	for i := range 3 { // the third entry starts segment 2
		must(t, l.Append([]raft.Batch{{Entries: []raft.Entry{entry(i+1, 1, string(make([]byte, 1500)))}}}))
	}

	for want, corrupt := range map[string]func(image){
		segmentName(1): func(files image) { delete(files, segmentName(1)) },
		segmentName(2): func(files image) { clear(files[segmentName(2)][:512]) },
	} {
		files := imageOf(t, disk)
		corrupt(files)
		_, _, err := Open(files.disk(t), "log", Options{Salt: testSalt})
		if damage, ok := errors.AsType[*CorruptionError](err); !ok || damage.File != want {
			t.Errorf("Open error = %v, want a CorruptionError for %s", err, want)
		}
	}
}

// The test interrupts Open at each operation with which it repairs a damaged log. The next Open must return the same
// result as an uninterrupted Open.
func TestPowerLossInRepair(t *testing.T) {
	r := recordLog(t, 7, 40)
	interruptions := 0

	// Every third part is enough, and keeps the test fast.
	for at, part := range r.parts() {
		if at%3 != 0 {
			continue
		}
		for name, corrupt := range corruptions() {
			rng := rand.New(rand.NewPCG(7, uint64(at)))

			x := &corruptedLog{recording: r, files: r.files.clone()}
			corrupt(x, part, rng)
			opts := Options{SegmentBytes: 4096, Covered: r.randomCovered(rng), Salt: testSalt}
			want := x.expected(opts.Covered)

			// Skip the cases in which Open must fail, and those with unreadable ranges, which this disk does not
			// simulate.
			if len(x.holes) > 0 || want.damaged {
				continue
			}

			// Cut the power after 0, 1, 2, ... disk operations, until Open completes.
			for after := 0; ; after++ {
				disk := x.files.disk(t)
				l, got, err := Open(vfstest.NewFaulty(disk, vfstest.Rule{
					Ops:   vfstest.OpChange,
					After: after,
					Err:   errPower,
					Torn:  true,
				}), "log", opts)
				if err == nil {
					want.model.check(t, got, "%s at %v", name, part)
					must(t, l.Close())
					interruptions += after
					break
				}

				again := disk.Crash(rng)
				l, got, err = Open(again, "log", opts)
				if err != nil {
					t.Fatalf("%s at %v, covered %v, power lost after %d operations: Open error = %v, want nil",
						name, part, opts.Covered.Position, after, err)
				}

				want.model.check(t, got, "%s at %v, covered %v, power lost after %d operations",
					name, part, opts.Covered.Position, after)
				must(t, l.Close())
			}
		}
	}

	if interruptions < 100 {
		t.Errorf("the test interrupted %d operations, want at least 100", interruptions)
	}
}
