package wal

import (
	"bytes"
	"sync/atomic"
	"testing"

	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/disk/vfs/vfstest"
	"raftsman.dev/node/raft"
)

// readRecorder records the size of the largest single read.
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

// TestOpenNeedsLittleMemory: Open reads a log of many times KeepBytes in small parts, and returns only the newest
// committed commands with their payload. Read returns the others.
func TestOpenNeedsLittleMemory(t *testing.T) {
	const (
		entries   = 200
		payload   = 20_000
		keep      = 100_000
		committed = 180
	)
	disk := vfstest.NewMem()
	l, _, err := Open(disk, "log", Options{SegmentBytes: 1 << 20, Create: true, Salt: testSalt})
	must(t, err)
	for i := range raft.Index(entries) {
		e := raft.Entry{Index: i + 1, Term: 1, Kind: raft.EntryCommand, Payload: bytes.Repeat([]byte{byte(i)}, payload)}
		e.Seal()
		must(t, l.Append([]raft.Batch{
			{Hard: &raft.HardState{Term: 1, Commit: min(i, committed)}, Entries: []raft.Entry{e}},
		}))
	}
	must(t, l.Seal(), l.Close())

	fs := &readRecorder{FS: disk}
	l, got, err := Open(fs, "log", Options{KeepBytes: keep, Salt: testSalt})
	must(t, err)
	defer l.Close()
	if most := int64(windowBytes + pageBytes); fs.largest.Load() > most {
		t.Errorf("read %d bytes at once, want at most %d", fs.largest.Load(), most)
	}
	if len(got.Entries) != entries || got.OnDisk == 0 || got.OnDisk > committed {
		t.Fatalf("found %d entries, up to index %d without payload; want %d, up to at most %d",
			len(got.Entries), got.OnDisk, entries, committed)
	}
	held := 0
	for _, e := range got.Entries {
		held += len(e.Payload)
		if (e.Index > got.OnDisk) != (len(e.Payload) == payload) {
			t.Errorf("entry %d has %d bytes of payload, but %d is the last index without payload",
				e.Index, len(e.Payload), got.OnDisk)
		}
	}
	if most := keep + (entries-committed+1)*payload; held > most {
		t.Errorf("Open returned %d bytes of payload, want at most %d", held, most)
	}
	span, err := l.Read(got.OnDisk, 1)
	must(t, err)
	if e := span.Entries[0]; e.Check() != nil || e.Sum != got.Entries[got.OnDisk-1].Sum {
		t.Errorf("entry %d is read as %v: %v", got.OnDisk, e.Position(), e.Check())
	}
}
