package wal

import (
	"math/rand/v2"
	"testing"

	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/disk/vfs/vfstest"
	"raftsman.dev/node/raft"
)

// Compact durably removes the names of old segments, but leaves their disk space to Release, which frees releaseBytes
// in each call. Freeing a whole segment at once would delay the syncs of other writes.

const (
	removedSegments = 3
	// A segment is just over twice as large as releaseBytes, so freeing it takes three calls of Release.
	removedSegmentBytes = 2*releaseBytes + 1
	callsPerSegment     = 3
)

// compactedLog fills removedSegments segments, and compacts the log up to its last entry, which is in the next segment.
// It checks that the compaction is durable although it has not truncated any file.
func compactedLog(t *testing.T) (*Log, *truncateRecorder) {
	t.Helper()
	disk := vfstest.NewMem()
	recorder := &truncateRecorder{FS: disk, sizes: map[string]int64{}}
	l, _, err := Open(recorder, "log", Options{SegmentBytes: removedSegmentBytes, Create: true, Salt: testSalt})
	must(t, err)

	payload := string(make([]byte, releaseBytes/2))
	last := raft.Entry{}
	for l.Stats().Segments <= removedSegments {
		last = entry(int(last.Index)+1, 1, payload)
		must(t, l.Append([]raft.Batch{{Entries: []raft.Entry{last}}}))
	}

	must(t, l.Compact(raft.LogStart{Position: last.Position()}))
	if len(recorder.sizes) > 0 {
		t.Fatalf("Compact has truncated %v, want that left to Release", recorder.sizes)
	}

	crashed := disk.Crash(rand.New(rand.NewPCG(1, 2)))
	reopened, got, err := Open(crashed, "log", Options{SegmentBytes: removedSegmentBytes, Salt: testSalt})
	must(t, err)
	if got.LogStart.Position != last.Position() {
		t.Fatalf("log start after a power loss = %v, want %v", got.LogStart.Position, last.Position())
	}
	must(t, reopened.Close())
	return l, recorder
}

func TestReleaseFreesSpaceInSteps(t *testing.T) {
	l, recorder := compactedLog(t)

	calls := 0
	for more := true; more; calls++ {
		if calls > 100 {
			t.Fatalf("Release still reports more work after %d calls", calls)
		}
		var err error
		more, err = l.Release()
		must(t, err)
	}
	if want := callsPerSegment * removedSegments; calls != want {
		t.Errorf("freeing the segments took %d calls of Release, want %d", calls, want)
	}

	must(t, l.Close())
	if recorder.open != 0 {
		t.Errorf("%d files are open after Close, want 0", recorder.open)
	}
}

// A removed segment keeps its disk space as long as it is open, so Close must close the segments that Release has not
// reached.
func TestCloseFreesUnreleasedSegments(t *testing.T) {
	l, recorder := compactedLog(t)

	must(t, l.Close())
	if recorder.open != 0 {
		t.Errorf("%d files are open after Close, want 0", recorder.open)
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
