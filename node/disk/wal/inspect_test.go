package wal

import (
	"testing"

	"raftsman.dev/node/disk/vfs/vfstest"
	"raftsman.dev/node/raft"
)

// Inspect lists every record in a log with its position, and lists a record with a corrupt byte as damaged.
//
// A log consists of numbered "writes". Each write starts with a head record, which states the write's number and the
// newest earlier write that was durable. A seal is a head without other records.
func TestInspect(t *testing.T) {
	disk := vfstest.NewMem()
	l, _, err := Open(disk, "log", Options{Create: true, Salt: testSalt, SegmentBytes: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}

	// Make three writes with the entries 1 to 2, 3 to 4, and 5 to 6. The seal then lists the third write as durable.
	for i := 1; i <= 3; i++ {
		b := raft.Batch{
			Hard:    &raft.HardState{Term: 1, Commit: raft.Index(i)},
			Entries: []raft.Entry{entry(2*i-1, 1, "first"), entry(2*i, 1, "second")},
		}
		if err := l.Append([]raft.Batch{b}); err != nil {
			t.Fatal(err)
		}
	}

	if err := l.Seal(); err != nil {
		t.Fatal(err)
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}

	// inspect returns the entries records, the damaged ranges, and the newest write that any head lists as durable.
	inspect := func() (entries, damaged []RecordInfo, durable uint64) {
		t.Helper()
		if err := Inspect(disk, "log", testSalt, func(s RecordInfo) error {
			switch s.Kind {
			case "entries":
				entries = append(entries, s)
			case "damaged":
				damaged = append(damaged, s)
			}
			durable = max(durable, s.Durable)
			return nil
		}); err != nil {
			t.Fatal(err)
		}
		return entries, damaged, durable
	}

	entries, damaged, durable := inspect()
	if len(entries) != 3 {
		t.Fatalf("entries records = %+v, want 3", entries)
	}
	if len(damaged) != 0 {
		t.Fatalf("damaged ranges = %+v, want none", damaged)
	}
	if entries[1].First != 3 || entries[1].Last != 4 {
		t.Fatalf("second entries record = %+v, want entries 3 to 4", entries[1])
	}
	if durable != entries[2].Write {
		t.Fatalf("newest durable write = %d, want the last write, %d", durable, entries[2].Write)
	}

	// Corrupt a byte in the second entries record.
	hit := entries[1]
	f, err := disk.Open("log/" + hit.Segment)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteAt([]byte{0xff}, hit.Offset+hit.Bytes/2); err != nil {
		t.Fatal(err)
	}

	entries, damaged, _ = inspect()
	if len(entries) != 2 {
		t.Fatalf("entries records after the corruption = %+v, want 2", entries)
	}
	if len(damaged) != 1 || damaged[0].Offset != hit.Offset || damaged[0].Bytes != hit.Bytes {
		t.Errorf("damaged ranges = %+v, want exactly the range of %+v", damaged, hit)
	}

	// Zero everything from the corrupt record up to the third write's entries record, which is now entries[1]. That
	// erases the third write's head, so its entries must have no write number, rather than that of the second write.
	if _, err := f.WriteAt(make([]byte, entries[1].Offset-hit.Offset), hit.Offset); err != nil {
		t.Fatal(err)
	}
	if entries, _, _ = inspect(); entries[1].Write != 0 {
		t.Errorf("after a hole: got %+v, want no write number", entries[1])
	}
}
