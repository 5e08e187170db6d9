package wal

import (
	"math/rand/v2"
	"testing"

	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/disk/vfs/vfstest"
	"raftsman.dev/node/raft"
)

// Compact durably removes the segments' names, but leaves their disk space to Release, which frees releaseBytes in each
// call. Close frees whatever is left. The test runs twice: with calls of Release, and with Close alone.
func TestReleaseFreesSpaceInSteps(t *testing.T) {
	// A segment is just over two steps large, so freeing it takes three calls.
	const segments, size = 3, 2*releaseBytes + 1
	for _, onlyClose := range []bool{false, true} {
		disk := vfstest.NewMem()
		truncated := &truncateRecorder{FS: disk, sizes: map[string]int64{}}
		l, _, err := Open(truncated, "log", Options{SegmentBytes: size, Create: true, Salt: testSalt})
		if err != nil {
			t.Fatal(err)
		}

		// Fill three segments, and compact the log up to its last entry, which is in the fourth.
		payload := string(make([]byte, releaseBytes/2))
		last := raft.Entry{}
		for l.Stats().Segments <= segments {
			last = entry(int(last.Index)+1, 1, payload)
			if err := l.Append([]raft.Batch{{Entries: []raft.Entry{last}}}); err != nil {
				t.Fatal(err)
			}
		}

		if err := l.Compact(raft.LogStart{Position: last.Position()}); err != nil {
			t.Fatal(err)
		}
		if len(truncated.sizes) > 0 {
			t.Fatalf("Compact has truncated %v, want that left to Release", truncated.sizes)
		}

		// The compaction is already durable.
		crashed := disk.Crash(rand.New(rand.NewPCG(1, 2)))
		again, got, err := Open(crashed, "log", Options{SegmentBytes: size, Salt: testSalt})
		if err != nil || got.LogStart.Position != last.Position() {
			t.Fatalf("after a power loss the log starts after %v, want %v: %v",
				got.LogStart.Position, last.Position(), err)
		}
		if err := again.Close(); err != nil {
			t.Fatal(err)
		}

		steps := 0
		for more := !onlyClose; more; steps++ {
			if more, err = l.Release(); err != nil || steps > 100 {
				t.Fatalf("call %d of Release: got %v, want no error and an end within 100 calls", steps, err)
			}
		}

		if want := 3 * segments; !onlyClose && steps != want {
			t.Errorf("freed in %d parts, want %d", steps, want)
		}
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
		if truncated.open != 0 {
			t.Errorf("without Release = %v: %d files are open after Close, want 0", onlyClose, truncated.open)
		}
	}
}

// truncateRecorder is a file system that records the size to which each file was truncated, and how many files are
// open.
type truncateRecorder struct {
	vfs.FS
	sizes map[string]int64
	open  int
}

type truncateRecorderFile struct {
	vfs.File
	fs   *truncateRecorder
	name string
}

func (s *truncateRecorder) Create(name string) (vfs.File, error) {
	f, err := s.FS.Create(name)
	if err == nil {
		s.open++
	}
	return truncateRecorderFile{f, s, name}, err
}

func (f truncateRecorderFile) Truncate(size int64) error {
	f.fs.sizes[f.name] = size
	return f.File.Truncate(size)
}

func (f truncateRecorderFile) Close() error {
	f.fs.open--
	return f.File.Close()
}
