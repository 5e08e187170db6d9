package wal

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/disk/vfs/vfstest"
	"raftsman.dev/node/raft"
)

// The tests in this file use a workload (model_test.go), which applies random operations both to a log and to an
// in-memory model of its content. An image is a copy of the log's files, which are called segments. entry(i, t, p) is
// the entry with index i, term t and payload p.
//
// A "write" is a group of records that are synced together, and starts with a head record. The next head proves that
// the write was complete, and Seal adds such a head after the last write. An entry is "lost" if its content is damaged
// but its position and checksum are known. A "fill" repairs it.

// TestModel compares the log with a simple model over random workloads and clean restarts.
func TestModel(t *testing.T) {
	for seed := range uint64(40) {
		disk := vfstest.NewMem()
		o := &workload{rng: rand.New(rand.NewPCG(seed, 1))}
		for restart := range 8 {
			l, got, err := Open(disk, "log", Options{SegmentBytes: 4096, Create: true, Salt: testSalt})
			if err != nil {
				t.Fatalf("seed %d, restart %d: Open error = %v, want nil", seed, restart, err)
			}
			if !o.model.equal(got) {
				t.Fatalf("seed %d, restart %d: found %v %v with %d entries, want %v %v with %d",
					seed, restart, got.LogStart.Position, got.Hard, len(got.Entries), o.model.start.Position,
					o.model.hard, len(o.model.entries))
			}

			for range 20 {
				if err := o.step(l); err != nil {
					t.Fatalf("seed %d: workload step: error = %v, want nil", seed, err)
				}
				checkRead(t, l, o)
			}

			if err := l.Close(); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// TestModelWithCorruption compares the log with its model over random workloads, and corrupts one durable write between
// restarts. Open must either return the model's state, possibly with lost entries, or report corruption. In the second
// case the test continues with the undamaged files. The workload also repairs, replaces and compacts lost entries.
func TestModelWithCorruption(t *testing.T) {
	lost := 0
	damaged := 0
	filled := uint64(0)
	for seed := range uint64(30) {
		disk := vfstest.NewMem()
		o := &workload{rng: rand.New(rand.NewPCG(seed, 4)), lostContent: map[raft.Index]raft.Entry{}}

		// ever holds the checksum of every entry that the log has had.
		ever := map[raft.Position]uint32{}
		for range 10 {
			l, _, err := Open(disk, "log", Options{SegmentBytes: 4096, Create: true, Salt: testSalt})
			must(t, err)
			for range 8 {
				must(t, o.step(l))
				checkRead(t, l, o)
				for _, e := range o.model.entries {
					ever[e.Position()] = e.Sum
				}
			}

			filled += l.Stats().Repaired
			must(t, l.Seal(), l.Close())

			// Flip a bit, and restart.
			intact := imageOf(t, disk)
			disk = o.corruptWrite(intact).disk(t)
			l, got, err := Open(disk, "log", Options{SegmentBytes: 4096, Salt: testSalt})
			if err != nil {
				if !errors.Is(err, ErrCorrupt) {
					t.Fatalf("seed %d: Open of a damaged log: got %v, want no error or ErrCorrupt", seed, err)
				}
				damaged++
				disk = intact.disk(t)
				continue
			}

			lost += o.markLost(got, ever)
			o.model.check(t, got, "seed %d", seed)
			must(t, l.Close())
		}
	}

	// Make sure that the 300 restarts have exercised the interesting cases, and that Open does not simply reject most
	// logs.
	if lost < 50 {
		t.Errorf("%d entries were lost, want at least 50", lost)
	}
	if filled < 50 {
		t.Errorf("%d entries were repaired, want at least 50", filled)
	}
	if damaged > 200 {
		t.Errorf("Open reported corruption %d times, want at most 200", damaged)
	}
}

// inMemory returns a segment that is completely in memory.
func inMemory(number uint64, data []byte) *segment {
	all := view{data: data}
	return &segment{
		number:  number,
		salt:    testSalt,
		size:    int64(len(data)),
		window:  all,
		scanned: all,
	}
}

// corruptWrite returns a copy of intact with one bit flipped in a random write that is not the last one in its segment.
// Damage in the log's last write could be taken for a torn write.
func (o *workload) corruptWrite(intact image) image {
	im := intact.clone()
	names := slices.Sorted(maps.Keys(im))
	number, _ := parseSegmentName(names[o.rng.IntN(len(names))])
	s := inMemory(number, im[segmentName(number)])
	var heads []int64
	for at := range s.heads(segmentHeaderSize) {
		heads = append(heads, at)
	}

	if n := len(heads); n > 1 {
		lastWriteAt := heads[n-1]
		s.window.data[segmentHeaderSize+o.rng.Int64N(lastWriteAt-segmentHeaderSize)] ^= 1 << o.rng.IntN(8)
	}
	return im
}

// markLost adjusts the model for the two permitted effects of corruption on got, the result of Open. It returns the
// number of newly lost entries. Any other difference stays in the model, so that the caller's comparison fails.
func (o *workload) markLost(got raft.Restored, ever map[raft.Position]uint32) (lost int) {
	// If the record of a compaction is damaged, the log may start n entries earlier again. That is permitted if the log
	// really had these entries.
	if n := int(o.model.start.Position.Index) - int(got.LogStart.Position.Index); n > 0 && n <= len(got.Entries) {
		for _, e := range got.Entries[:n] {
			if sum, ok := ever[e.Position()]; !ok || sum != e.Sum {
				return 0
			}
		}
		o.model.start, o.model.entries = got.LogStart, append(slices.Clone(got.Entries[:n]), o.model.entries...)
	}

	// An entry may have become lost, provided that it has kept its position and checksum.
	for _, e := range got.Entries {
		i := int(e.Index) - int(o.model.start.Position.Index) - 1
		if i < 0 || i >= len(o.model.entries) || !e.Lost() || o.model.entries[i].Lost() {
			continue
		}
		if was := o.model.entries[i]; was.Position() == e.Position() && was.Sum == e.Sum {
			o.lostContent[e.Index] = was
			o.model.entries[i] = e
			lost++
		}
	}
	return lost
}

// checkRead checks the log's invariants, and compares a Read at a random index with the model.
func checkRead(t *testing.T, l *Log, o *workload) {
	t.Helper()
	must(t, l.CheckInvariants())

	if _, err := l.Read(o.model.start.Position.Index, 1); !errors.Is(err, ErrCompacted) {
		t.Fatalf("Read at the log start: error = %v, want ErrCompacted", err)
	}
	if len(o.model.entries) == 0 {
		return
	}

	k := o.rng.IntN(len(o.model.entries))
	span, err := l.Read(o.model.entries[k].Index, 500)
	if o.model.entries[k].Lost() {
		if !errors.Is(err, ErrLost) {
			t.Fatalf("read of lost entry %d: %v, want ErrLost", o.model.entries[k].Index, err)
		}
		return
	}

	must(t, err)
	prev := o.model.start.Position
	if k > 0 {
		prev = o.model.entries[k-1].Position()
	}
	if span.Prev != prev {
		t.Fatalf("Read from %d: Prev = %v, want %v", o.model.entries[k].Index, span.Prev, prev)
	}
	if len(span.Entries) == 0 {
		t.Fatalf("Read from %d returned no entries, want at least one", o.model.entries[k].Index)
	}

	for i, e := range span.Entries {
		want := o.model.entries[k+i]
		if e.Position() != want.Position() || e.Sum != want.Sum || !bytes.Equal(e.Payload, want.Payload) {
			t.Fatalf("read entry %v, want %v", e.Position(), want.Position())
		}
	}
}

type noSync struct{ vfs.File }

func (noSync) Sync() error { return errors.New("simulated power loss") }

// After a failed fsync, every later Append fails.
func TestFailedSyncIsFinal(t *testing.T) {
	l, _, err := Open(vfstest.NewMem(), "log", Options{SegmentBytes: 4096, Create: true, Salt: testSalt})
	if err != nil {
		t.Fatal(err)
	}

	b := []raft.Batch{{Entries: []raft.Entry{entry(1, 1, "x")}}}
	if err := l.Append(b); err != nil {
		t.Fatal(err)
	}

	l.file = noSync{l.file}
	if err := l.Append([]raft.Batch{{Entries: []raft.Entry{entry(2, 1, "y")}}}); err == nil {
		t.Fatal("Append with a failing fsync succeeded, want an error")
	}

	l.file = l.file.(noSync).File
	if err := l.Append([]raft.Batch{{Entries: []raft.Entry{entry(2, 1, "y")}}}); err == nil {
		t.Fatal("Append after a failed fsync succeeded, want an error")
	}
}

// An entry after a gap is rejected before it is written. On disk it would make the whole log unreadable.
func TestGapIsRefused(t *testing.T) {
	disk := vfstest.NewMem()
	l, _, err := Open(disk, "log", Options{Create: true, Salt: testSalt})
	if err != nil {
		t.Fatal(err)
	}
	if err := l.Append([]raft.Batch{{Entries: []raft.Entry{entry(1, 1, "a"), entry(2, 1, "b")}}}); err != nil {
		t.Fatal(err)
	}

	err = l.Append([]raft.Batch{{}, {Entries: []raft.Entry{entry(4, 1, "d")}}})
	if !errors.Is(err, raft.ErrMalformed) {
		t.Errorf("Append after a gap: error = %v, want ErrMalformed", err)
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}

	l, got, err := Open(disk, "log", Options{Salt: testSalt})
	if err != nil || len(got.Entries) != 2 {
		t.Fatalf("after the rejected append: %d entries, want 2: %v", len(got.Entries), err)
	}
	defer l.Close()

	if err := l.Append([]raft.Batch{{Entries: []raft.Entry{entry(4, 1, "d")}}}); !errors.Is(err, raft.ErrMalformed) {
		t.Errorf("Append after a gap and a restart: error = %v, want ErrMalformed", err)
	}
}

func TestMissingLogIsAnErrorWithoutCreate(t *testing.T) {
	if _, _, err := Open(vfstest.NewMem(), "log", Options{Salt: testSalt}); !errors.Is(err, ErrMissing) {
		t.Fatalf("open a missing log: %v, want ErrMissing", err)
	}
}

// TestGolden pins the bytes of a log that contains records of every kind. To get a fill, it damages the write with the
// first two entries, which loses both, and repairs them. A snapshot at index 9 then replaces the log.
func TestGolden(t *testing.T) {
	disk := vfstest.NewMem()
	l, _, err := Open(disk, "log", Options{SegmentBytes: 1024, Create: true, Salt: testSalt})
	must(t, err)
	one, two := entry(1, 1, "put"), entry(2, 1, "another")
	must(t, l.Append([]raft.Batch{
		{Hard: &raft.HardState{Term: 1, Vote: 7, Commit: 0}, Entries: []raft.Entry{one, two}},
	}))
	at := l.offset
	must(t, l.Seal(), l.Close())
	files := imageOf(t, disk)
	files[segmentName(1)][at-8] ^= 1 // the second entry
	disk = files.disk(t)
	l, got, err := Open(disk, "log", Options{SegmentBytes: 1024, Salt: testSalt})
	must(t, err)
	if len(got.Entries) != 2 || !got.Entries[1].Lost() {
		t.Fatalf("entries after the damage: got %v, want two, the second of them lost", positionsOf(got.Entries))
	}

	start := startAt(raft.Position{Index: 9, Term: 2})
	must(t, l.Append([]raft.Batch{{Repairs: []raft.Entry{one, two}}}), l.Append([]raft.Batch{
		{LogStart: &start, Entries: []raft.Entry{entry(10, 2, "x")}},
	}))
	must(t, l.Seal(), l.Close())
	files = imageOf(t, disk)
	var dump strings.Builder
	for _, name := range slices.Sorted(maps.Keys(files)) {
		fmt.Fprintf(&dump, "%s, %d bytes\n%s", name, len(files[name]), hex.Dump(bytes.TrimRight(files[name], "\x00")))
	}

	want, err := os.ReadFile("testdata/segments.hex")
	if err != nil || dump.String() != string(want) {
		t.Fatalf("segments (format version 3 must not change):\n%s\nwant:\n%s", dump.String(), want)
	}
}

// A log with an earlier or later format version is rejected because of its version, not as corrupt. The current version
// is 3. Earlier versions had shorter segment headers, so their checksum is at a different offset.
func TestOtherVersionIsNotCorruption(t *testing.T) {
	for version, checksumAt := range map[byte]int{1: 24, 2: 32, 4: 40} {
		b := make([]byte, 4096)
		copy(b, appendNumbers(append([]byte("RAFTWAL"), version), 1, 1))
		binary.LittleEndian.PutUint32(b[checksumAt:], crc32.Checksum(b[:checksumAt], castagnoli()))

		_, _, err := Open(image{segmentName(1): b}.disk(t), "log", Options{Salt: testSalt})
		if errors.Is(err, ErrCorrupt) || !contains(err, fmt.Sprint("format version ", version)) {
			t.Errorf("Open of a log of version %d: got %v, want an error with that version that is not ErrCorrupt",
				version, err)
		}
	}
}

// A header with a flipped bit in its version byte counts as damaged, not as a different version.
func TestDamagedVersionByteIsNotAnotherVersion(t *testing.T) {
	complete := appendSegmentHeader(nil, header{number: 1, firstWrite: 1, size: 4096, salt: testSalt})
	for bit := range 8 {
		b := bytes.Clone(complete)
		b[7] ^= 1 << bit
		if _, ok, other := readSegmentHeader(b, 1); ok || other != 0 {
			t.Errorf("version byte %#02x: ok = %v and other version = %d, want false and 0", b[7], ok, other)
		}
	}
}

// A repair (fill) that does not match a lost entry is rejected before anything is written. The log has lost entry 3 in
// term 1 ("three") and entry 4 in term 2, among others. Each case starts from a batch with valid repairs for these two
// entries, and makes it invalid.
func TestFillIsRefused(t *testing.T) {
	for name, invalidate := range map[string]func(*raft.Batch){
		"the entry is not lost":               func(b *raft.Batch) { b.Repairs = []raft.Entry{entry(1, 1, "one")} },
		"the entry is past the log's end":     func(b *raft.Batch) { b.Repairs = []raft.Entry{entry(99, 1, "one")} },
		"the payload fails its checksum":      func(b *raft.Batch) { b.Repairs[0].Payload = []byte("x") },
		"the lost entry had another checksum": func(b *raft.Batch) { b.Repairs[0] = entry(3, 1, "x") },
		"the lost entry had another term":     func(b *raft.Batch) { b.Repairs[0] = entry(3, 2, "three") },
		"the repairs are out of order":        func(b *raft.Batch) { slices.Reverse(b.Repairs) },
		"an entry is repaired twice":          func(b *raft.Batch) { b.Repairs[1] = b.Repairs[0] },
		"the batch also overwrites entry 4":   func(b *raft.Batch) { b.Entries = []raft.Entry{entry(4, 9, "y")} },
		"the batch also replaces the log with a snapshot": func(b *raft.Batch) {
			b.LogStart = new(startAt(raft.Position{Index: 50, Term: 9}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			o := &workload{rng: rand.New(rand.NewPCG(1, 1)), lostContent: map[raft.Index]raft.Entry{}}
			disk := o.loseWrite(t).disk(t)
			l, _, err := Open(disk, "log", Options{SegmentBytes: 4096, Salt: testSalt})
			must(t, err)
			before := imageOf(t, disk)

			batch := raft.Batch{Repairs: []raft.Entry{o.lostContent[3], o.lostContent[4]}}
			invalidate(&batch)
			if err := l.Append([]raft.Batch{batch}); !errors.Is(err, raft.ErrMalformed) {
				t.Errorf("Append: error = %v, want ErrMalformed", err)
			}
			if !imageOf(t, disk).equal(before) {
				t.Error("the rejected Append changed the disk")
			}

			must(t, l.Close())
		})
	}
}

func BenchmarkAppend(b *testing.B) {
	for _, group := range []int{1, 16, 64} {
		b.Run(fmt.Sprint("entries=", group), func(b *testing.B) {
			l, _, err := Open(vfs.OS(), b.TempDir(), Options{Create: true, Salt: testSalt})
			if err != nil {
				b.Fatal(err)
			}
			defer l.Close()

			next := 1
			payload := string(make([]byte, 300))
			b.ReportAllocs()
			for b.Loop() {
				batch := raft.Batch{}
				for range group {
					batch.Entries = append(batch.Entries, entry(next, 1, payload))
					next++
				}
				if err := l.Append([]raft.Batch{batch}); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
