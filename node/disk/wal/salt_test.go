package wal

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	"raftsman.dev/node/disk/vfs/vfstest"
	"raftsman.dev/node/raft"
)

// After corruption, Open searches the following bytes for records, including the bytes of client values. It looks for
// heads, which start each write (a group of records synced together), and for next records, which end a segment. The
// tests in this file check that the log's secret salt keeps a client from forging ("imitating") such a record.
//
// Results are written as in "term 1: 1@1 [2@1]". That is a log with the entries 1 and 2 in term 1, where the brackets
// mean that entry 2 is lost: its position is known, but its content is not.

const sectorBytes = 512

// logWithValue returns a log with two entries in term 1, each in its own write. The second entry holds value, and its
// write starts at offset headAt. A value of 8 KiB or more goes to a second segment. If sealed is set, the log proves
// that the second write was durable.
func logWithValue(t *testing.T, salt uint64, value []byte, sealed bool) (files image, headAt int64) {
	t.Helper()
	disk := vfstest.NewMem()
	l, _, err := Open(disk, "log", Options{SegmentBytes: 8192, Create: true, Salt: salt})
	must(t, err)

	must(t, l.Append([]raft.Batch{{Hard: &raft.HardState{Term: 1}, Entries: []raft.Entry{entry(1, 1, "first")}}}))
	headAt = l.offset
	must(t, l.Append([]raft.Batch{{Entries: []raft.Entry{entry(2, 1, string(value))}}}))
	if sealed {
		must(t, l.Seal())
	}

	must(t, l.Close())
	return imageOf(t, disk), headAt
}

// logWithImitation is like logWithValue, but the value has 2000 bytes and contains record, with the correct checksum
// for its location. The record starts about 512 bytes into the value, and valueAt is the value's offset in the segment.
// The checksum depends on that offset, so the log is written twice: the first time only to find the offset.
func logWithImitation(t *testing.T, record []byte, sealed bool) (files image, headAt, valueAt int64) {
	t.Helper()
	value := bytes.Repeat([]byte("x"), 2000)
	files, _ = logWithValue(t, testSalt, value, sealed)
	valueAt = int64(bytes.Index(files[segmentName(1)], value))

	recordAt := padded(valueAt + sectorBytes)
	copy(value[recordAt-valueAt:], closeRecord(record, 0, location{1, recordAt}))
	files, headAt = logWithValue(t, testSalt, value, sealed)
	return files, headAt, valueAt
}

// imitations returns the two kinds of records that Open searches for, built with the given salt.
func imitations(salt uint64) map[string][]byte {
	return map[string][]byte{
		"head":        appendHead(openRecord(nil, kindHead, salt), head{number: 1000, size: 72, durable: 999}),
		"next record": appendNumbers(openRecord(nil, kindNext, salt), 2),
	}
}

// openAndDescribe opens a log, and returns its term and entries as text, or the error from Open. covered is the
// position up to which the store already has the entries.
func openAndDescribe(t *testing.T, files image, covered raft.LogStart) string {
	t.Helper()
	l, got, err := Open(files.disk(t), "log", Options{SegmentBytes: 8192, Covered: covered, Salt: testSalt})
	if err != nil {
		return err.Error()
	}
	must(t, l.Close())
	return fmt.Sprintf("term %d: %s", got.Hard.Term, strings.Join(positionsOf(got.Entries), " "))
}

// A client's value imitates a record, and the write with that value is damaged. Open must return the same result as for
// any other value, whether the start or the end of that write is damaged.
func TestValueIsNotTakenForARecord(t *testing.T) {
	// Without a seal, the write counts as torn and is dropped. With a seal, it counts as damaged, and its entry is
	// lost.
	for sealed, want := range map[bool]string{false: "term 1: 1@1", true: "term 1: 1@1 [2@1]"} {
		// The client guesses zero, or a salt that is wrong only in its lowest or its highest bit.
		for _, guess := range []uint64{0, testSalt ^ 1, testSalt ^ 1<<55} {
			for name, record := range imitations(guess) {
				files, headAt, valueAt := logWithImitation(t, record, sealed)

				// Erase the bytes before or after the imitation, which itself stays intact.
				for part, lost := range map[string]byteRange{
					"head": {from: headAt, to: valueAt},
					"end":  {from: valueAt + 1000, to: valueAt + 2000},
				} {
					damaged := files.clone()
					clear(damaged[segmentName(1)][lost.from:lost.to])
					if got := openAndDescribe(t, damaged, raft.LogStart{}); got != want {
						t.Errorf("%s with salt %x in a write that lost its %s, sealed %v: got %q, want %q",
							name, guess, part, sealed, got, want)
					}
				}
			}
		}
	}

	// Control: with the real salt the imitations do mislead Open, so the salt is what protected the cases above.
	for name, record := range imitations(testSalt) {
		files, headAt, valueAt := logWithImitation(t, record, false)
		clear(files[segmentName(1)][headAt:valueAt])
		if got := openAndDescribe(t, files, raft.LogStart{}); got == "term 1: 1@1" {
			t.Errorf("%s with the salt of the log: got %q, want it to mislead Open", name, got)
		}
	}
}

// The only segment has lost its first sector, with its header and its first writes. Open continues after them if the
// store has entry 1. Otherwise it reports corruption, even with Create, because a new log must not replace the
// remaining writes. An imitated head with a wrong salt must not change either result.
func TestLostFirstSector(t *testing.T) {
	for _, guess := range []uint64{0, 1} {
		files, _, _ := logWithImitation(t, imitations(guess)["head"], true)
		clear(files[segmentName(1)][:sectorBytes])

		covered := startAt(raft.Position{Index: 1, Term: 1})
		if got, want := openAndDescribe(t, files, covered), "term 1: [2@1]"; got != want {
			t.Errorf("head with salt %x in a value, store at entry 1: got %q, want %q", guess, got, want)
		}

		for _, create := range []bool{false, true} {
			disk := files.disk(t)
			_, _, err := Open(disk, "log", Options{Create: create, Salt: testSalt})
			if !errors.Is(err, ErrCorrupt) || !imageOf(t, disk).equal(files) {
				t.Errorf("head with salt %x, Create %v: got %v, want ErrCorrupt and no change", guess, create, err)
			}
		}
	}
}

// The salt can be recovered from any segment header, but from nothing else. The log has two segments, and the test
// erases one header after the other.
func TestRecoverSalt(t *testing.T) {
	files, _ := logWithValue(t, testSalt, make([]byte, 8192), true)
	for i, want := range []uint64{testSalt, 0} {
		clear(files[segmentName(uint64(i+1))][:segmentHeaderSize])
		if got := RecoverSalt(files.disk(t), "log"); got != want {
			t.Errorf("%d of 2 headers lost: got salt %x, want %x", i+1, got, want)
		}
	}
}

// The last segment comes from a log that differs only in its salt. It must not be mistaken for a segment with a torn
// write. If it is the only segment, the member must not adopt the vote in it.
func TestSegmentOfAnotherLog(t *testing.T) {
	// A small value gives a log of one segment, and a large value gives two.
	for last, value := range map[uint64][]byte{1: make([]byte, 10), 2: make([]byte, 8192)} {
		files, _ := logWithValue(t, testSalt, value, true)
		other, _ := logWithValue(t, testSalt+1, value, true)
		files[segmentName(last)] = other[segmentName(last)]

		for _, create := range []bool{false, true} {
			_, _, err := Open(files.disk(t), "log", Options{Create: create, Salt: testSalt})
			if !errors.Is(err, ErrCorrupt) || !contains(err, "another member") {
				t.Errorf("segment %d, Create %v: got %v, want ErrCorrupt about another member", last, create, err)
			}
		}
	}
}

// A caller that forgets the salt gets an error, instead of a log with a predictable salt.
func TestSaltIsRequired(t *testing.T) {
	if _, _, err := Open(vfstest.NewMem(), "log", Options{Create: true}); !contains(err, "Options.Salt") {
		t.Errorf("Open: got %v, want an error that mentions Options.Salt", err)
	}
}
