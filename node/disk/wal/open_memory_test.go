package wal

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"reflect"
	"slices"
	"sync/atomic"
	"testing"

	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/disk/vfs/vfstest"
	"raftsman.dev/node/raft"
)

// A log can be much larger than the member's memory, and these tests check that opening it needs little memory. Open
// returns only the newest Options.KeepBytes of committed commands with their payload. Of the older entries, it lists
// only the first and last of each term, and the "lost" entries, whose content is damaged. The log's index consists of
// "runs", each of which locates up to 128 KiB of consecutive entries on disk.

// readRecorder is a file system that records the size of the largest single read.
type readRecorder struct {
	vfs.FS
	largest atomic.Int64
}

type recordedFile struct {
	vfs.File
	r *readRecorder
}

func (r *readRecorder) Open(name string) (vfs.File, error) {
	f, err := r.FS.Open(name)
	return recordedFile{f, r}, err
}

func (f recordedFile) ReadAt(b []byte, at int64) (int, error) {
	f.r.largest.Store(max(f.r.largest.Load(), int64(len(b))))
	return f.File.ReadAt(b, at)
}

// agedLog describes a long log in which each write appends one command and commits the previous one.
type agedLog struct {
	entries      raft.Index
	payloadBytes int
	segmentBytes int64
	compactTo    raft.Index // 0 for no compaction
}

// entry returns the entry at index i. Each term has 70 entries.
func (a agedLog) entry(i raft.Index) raft.Entry {
	payload := make([]byte, a.payloadBytes)
	_, _ = rand.NewChaCha8([32]byte{byte(i), byte(i >> 8), byte(i >> 16)}).Read(payload)

	e := raft.Entry{Index: i, Term: raft.Term(1 + i/70), Kind: raft.EntryCommand, Payload: payload}
	e.Seal()
	return e
}

// write writes the log to a new disk, and closes it.
func (a agedLog) write(t *testing.T) *vfstest.Mem {
	t.Helper()
	disk := vfstest.NewMem()
	l, _, err := Open(disk, "log", Options{SegmentBytes: a.segmentBytes, Create: true, Salt: testSalt})
	must(t, err)

	for i := raft.Index(1); i <= a.entries; i++ {
		e := a.entry(i)
		must(t, l.Append([]raft.Batch{{Hard: &raft.HardState{Term: e.Term, Commit: i - 1}, Entries: []raft.Entry{e}}}))
	}
	if a.compactTo > 0 {
		must(t, l.Compact(startAt(a.entry(a.compactTo).Position())))
	}

	must(t, l.Seal(), l.Close())
	return disk
}

// damage calls change on the bytes of the segment that holds entry i. at is the offset of that entry's payload.
func (a agedLog) damage(t *testing.T, disk *vfstest.Mem, i raft.Index, change func(b []byte, at int)) {
	t.Helper()
	names, err := disk.List("log")
	must(t, err)

	for _, name := range names {
		must(t, disk.Corrupt("log/"+name, func(b []byte) []byte {
			if at := bytes.Index(b, a.entry(i).Payload); at >= 0 {
				change(b, at)
			}
			return b
		}))
	}
}

func flipPayloadBit(b []byte, at int) { b[at] ^= 1 }

// requireSmall checks that a restored log holds at most keepBytes of committed commands, and at most the given number
// of entries.
func requireSmall(t *testing.T, log raft.Restored, keepBytes, entries int) {
	t.Helper()
	committed := log.Entries[:countUpTo(log.Entries, log.Hard.Commit)]
	if held := raft.PayloadBytes(committed); held > keepBytes {
		t.Errorf("the restored log holds %d bytes of committed commands, want at most %d", held, keepBytes)
	}
	if len(log.Entries) > entries {
		t.Errorf("the restored log lists %d entries, want at most %d", len(log.Entries), entries)
	}
}

// requireEntries checks, for all entries after the given index, that restored has their terms and that l returns their
// content.
func (a agedLog) requireEntries(t *testing.T, l *Log, restored raft.Restored, after raft.Index) {
	t.Helper()
	for i := after + 1; i <= a.entries; {
		span, err := l.Read(i, 1<<20)
		must(t, err)
		if len(span.Entries) == 0 {
			t.Fatalf("the log ends before entry %d, want %d entries", i, a.entries)
		}

		for _, got := range span.Entries {
			if want := a.entry(i); !reflect.DeepEqual(got, want) {
				t.Fatalf("read entry %v with checksum %x, want %v with %x",
					got.Position(), got.Sum, want.Position(), want.Sum)
			}
			if !restored.Holds(got.Position()) {
				t.Fatalf("the restored log lacks entry %v", got.Position())
			}
			i++
		}
	}
}

// The test opens logs of 4 MB, which is 40 times KeepBytes. Open may list 20 of the 200 entries: the five newest fit
// into KeepBytes, and the rest is for the boundaries of three terms and for a lost entry.
//
// A segment holds about 50 entries, so compacting up to 60 removes the first segment. That is a special case. The first
// remaining record describes an entry in the removed segment, which looks like a lost entry until the log start is
// known.
func TestOpenNeedsLittleMemory(t *testing.T) {
	const keep = 100_000
	for name, test := range map[string]struct {
		compactTo raft.Index
		damaged   raft.Index
	}{
		"whole":                 {},
		"compacted":             {compactTo: 60},
		"damaged":               {damaged: 10},
		"compacted and damaged": {compactTo: 60, damaged: 65},
	} {
		t.Run(name, func(t *testing.T) {
			aged := agedLog{entries: 200, payloadBytes: 20_000, segmentBytes: 1 << 20, compactTo: test.compactTo}
			disk := aged.write(t)
			if test.damaged != 0 {
				aged.damage(t, disk, test.damaged, flipPayloadBit)
			}

			l, restored, err := Open(disk, "log", Options{KeepBytes: keep, Salt: testSalt})
			must(t, err)
			requireSmall(t, restored, keep, 20)

			if test.damaged != 0 {
				i := slices.IndexFunc(restored.Entries, raft.Entry.Lost)
				if i < 0 || restored.Entries[i].Index != test.damaged {
					t.Fatalf("the restored log does not list entry %d as its first lost entry", test.damaged)
				}
				must(t, l.Append([]raft.Batch{{Repairs: []raft.Entry{aged.entry(test.damaged)}}}))
			}
			must(t, l.Close())

			// The repair is at the end of the log, so the replay reads it long after it has dropped the lost entry's
			// neighbors from memory.
			l, restored, err = Open(disk, "log", Options{KeepBytes: keep, Salt: testSalt})
			must(t, err)
			defer l.Close()

			requireSmall(t, restored, keep, 20)
			if held := raft.PayloadBytes(restored.Entries[:countUpTo(restored.Entries, restored.OnDisk)]); held != 0 {
				t.Errorf("the entries up to OnDisk hold %d bytes, want none", held)
			}
			if slices.ContainsFunc(restored.Entries, raft.Entry.Lost) {
				t.Error("the restored log has a lost entry after the repair, want none")
			}
			aged.requireEntries(t, l, restored, test.compactTo)
		})
	}
}

// A log that is retained for an absent member can have millions of small writes. Neither the running log nor Open may
// need memory for each of them.
func TestSmallWritesNeedLittleMemory(t *testing.T) {
	const keep = 1000
	aged := agedLog{entries: 7000, payloadBytes: 20, segmentBytes: 1 << 20}

	l, restored, err := Open(aged.write(t), "log", Options{KeepBytes: keep, Salt: testSalt})
	must(t, err)
	defer l.Close()

	requireSmall(t, restored, keep, 300) // two entries for each of 100 terms, plus the newest entries
	aged.requireEntries(t, l, restored, 0)

	// 8,000 writes take less than 2 MiB on disk, which is 16 full runs.
	for i := aged.entries + 1; i <= aged.entries+1000; i++ {
		e := aged.entry(i)
		must(t, l.Append([]raft.Batch{{Hard: &raft.HardState{Term: e.Term}, Entries: []raft.Entry{e}}}))
	}
	if got, most := len(l.mu.runs), 20; got > most {
		t.Errorf("the index of 8,000 writes has %d runs, want at most %d", got, most)
	}
}

// A run in the index must not span a damaged write that has no entries, such as a vote, because Read would fail on it.
func TestRunEndsAtDamage(t *testing.T) {
	aged := agedLog{entries: 1, payloadBytes: 20, segmentBytes: 1 << 20}
	disk := aged.write(t)

	l, _, err := Open(disk, "log", Options{Salt: testSalt})
	must(t, err)

	// Write a vote between entries 1 and 2, and corrupt the first record of that write.
	voteAt := l.offset
	must(t, l.Append([]raft.Batch{{Hard: &raft.HardState{Term: 1, Vote: 2}}}))
	must(t, l.Append([]raft.Batch{{Entries: []raft.Entry{aged.entry(2)}}}), l.Seal(), l.Close())
	aged.damage(t, disk, 1, func(b []byte, _ int) { b[voteAt+checksumOffset] ^= 1 })

	l, restored, err := Open(disk, "log", Options{Salt: testSalt})
	must(t, err)
	defer l.Close()

	aged.entries = 2
	aged.requireEntries(t, l, restored, 0)
}

// No reader loads a whole segment, even if damage suggests a huge record. Every write starts with a head record, and
// after damage a reader searches the following bytes for the next head. That includes the values of clients.
func TestSegmentsAreReadInSmallParts(t *testing.T) {
	const payloadBytes = 100_000
	aged := agedLog{entries: 100, payloadBytes: payloadBytes, segmentBytes: 16 << 20}
	disk := aged.write(t)

	// Plant two record lengths of 8 MiB, which would fit into the segment: one in a value that imitates a head, and one
	// in the real head that follows entry 6.
	aged.damage(t, disk, 3, func(b []byte, at int) {
		imitation := b[padded(at):]
		binary.LittleEndian.PutUint32(imitation, 8<<20)
		imitation[kindOffset] = kindHead
	})
	aged.damage(t, disk, 6, func(b []byte, at int) {
		nextHead := b[padded(at+payloadBytes):]
		binary.LittleEndian.PutUint32(nextHead, 8<<20)
	})

	for name, read := range map[string]func(vfs.FS) error{
		"Open": func(fsys vfs.FS) error {
			l, _, err := Open(fsys, "log", Options{Salt: testSalt})
			if err != nil {
				return err
			}
			return l.Close()
		},
		"Salvage": func(fsys vfs.FS) error {
			reader, err := Salvage(fsys, "log", testSalt, raft.Position{})
			if err != nil {
				return err
			}
			return reader.Close()
		},
		"Inspect": func(fsys vfs.FS) error {
			return Inspect(fsys, "log", RecoverSalt(fsys, "log"), func(RecordInfo) error { return nil })
		},
	} {
		recorder := &readRecorder{FS: disk.Clone()}
		must(t, read(recorder))

		if got, most := recorder.largest.Load(), int64(windowBytes+pageBytes); got > most {
			t.Errorf("%s read %d bytes at once, want at most %d", name, got, most)
		}
	}
}

// A record larger than largeRecordBytes is verified in parts, and can then be read.
func TestLargeRecord(t *testing.T) {
	aged := agedLog{entries: 2, payloadBytes: largeRecordBytes + 12345, segmentBytes: 16 << 20}

	l, restored, err := Open(aged.write(t), "log", Options{Salt: testSalt})
	must(t, err)
	defer l.Close()

	aged.requireEntries(t, l, restored, 0)
}
