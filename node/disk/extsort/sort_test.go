package extsort

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"

	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/disk/vfs/vfstest"
)

// Sort keeps records in memory, and writes them to a scratch file as sorted "runs" when the memory is full. If the file
// has no room or fails, Sort divides the key range and scans the source again for each part. The tests therefore count
// the scans. Every record has 110 bytes: a key of 10 digits, and the value.

const (
	valueBytes   = 100
	reserveBytes = 1 << 20
	plenty       = 1 << 30
)

// volume simulates a volume that has room bytes available for scratch files above its reserve.
type volume struct {
	vfs.FS
	t       *testing.T
	scratch *Scratch
	room    int64
}

func (v volume) Free(string) (free, size int64, err error) {
	used := v.scratch.Bytes()
	if used > v.room {
		v.t.Errorf("the scratch files take %d bytes, want at most %d", used, v.room)
	}
	return reserveBytes + v.room - used, 8 * reserveBytes, nil
}

// newScratch returns a Scratch with the given room, and checks at the end of the test that no files are left.
func newScratch(t *testing.T, room int64) *Scratch {
	s := &Scratch{Dir: t.TempDir()}
	s.FS = volume{FS: vfs.OS(), t: t, scratch: s, room: room}
	t.Cleanup(func() {
		if names, _ := s.FS.List(s.Dir); len(names) > 0 || s.Bytes() > 0 {
			t.Errorf("the sort left %d bytes and the files %q, want nothing", s.Bytes(), names)
		}
	})
	return s
}

// recordOf returns record number n. Its value is incompressible.
func recordOf(n int) (key, value []byte) {
	random := rand.NewPCG(1, uint64(n))
	value = make([]byte, valueBytes)
	for i := range value {
		value[i] = byte(random.Uint64())
	}
	return fmt.Appendf(nil, "%010d", n), value
}

func shuffled(count int) []int { return rand.New(rand.NewPCG(1, 2)).Perm(count) }

// source yields the records with the given numbers, and counts how often it is scanned.
type source struct {
	numbers []int
	scans   int
}

func (s *source) scan(add func(key, value []byte)) error {
	s.scans++
	for _, n := range s.numbers {
		add(recordOf(n))
	}
	return nil
}

// checkSort sorts the records with the given numbers, checks the result, and returns the number of scans. It calls
// halfway, if set, after half of the records have been visited.
func checkSort(t *testing.T, r Resources, numbers []int, halfway func()) (scans int) {
	t.Helper()
	in := source{numbers: numbers}
	visited := 0
	err := Sort(r, in.scan, t.Context().Err, func(key, value []byte) error {
		wantKey, wantValue := recordOf(visited)
		if !bytes.Equal(key, wantKey) || !bytes.Equal(value, wantValue) {
			return fmt.Errorf("record %d = %q: %x, want %q: %x", visited, key, value, wantKey, wantValue)
		}
		visited++
		if halfway != nil && visited == len(numbers)/2 {
			halfway()
		}
		return nil
	})
	if err != nil || visited != len(numbers) {
		t.Fatalf("Sort visited %d records with error %v, want %d and nil", visited, err, len(numbers))
	}
	return in.scans
}

// A sort needs one scan if the records fit into the memory or the scratch file. Otherwise it needs the failed first
// scan, and then about 1.5 times the size of the records divided by the space that it has. Each case is sorted in
// random, ascending and descending order.
func TestNumberOfScansDependsOnRoom(t *testing.T) {
	for _, test := range []struct {
		name     string
		records  int
		memory   int
		room     int64
		maxScans int
	}{
		{name: "no records", maxScans: 1},
		{name: "in memory", records: 1000, memory: 256 << 10, maxScans: 1},
		{
			name:     "one merge",
			records:  10_000,
			memory:   256 << 10,
			room:     plenty,
			maxScans: 1,
		},
		{
			name:     "several levels of merges",
			records:  5000,
			memory:   8 << 10,
			room:     plenty,
			maxScans: 1,
		},
		{
			name:     "records larger than the memory",
			records:  50,
			memory:   1,
			room:     plenty,
			maxScans: 1,
		},
		// 2.2 MB in 1.1 MB of room: the first scan, and up to four parts.
		{
			name:     "room for half",
			records:  20_000,
			memory:   256 << 10,
			room:     1100 << 10,
			maxScans: 5,
		},
		// 550 KB of runs fit, but merging them into longer runs does not: the first scan, and two parts.
		{
			name:     "no room to merge the runs",
			records:  5000,
			memory:   64 << 10,
			room:     600 << 10,
			maxScans: 3,
		},
		// 1.1 MB in a buffer of 192 KiB: about nine parts, some of which may have to be divided again.
		{
			name:     "a full volume",
			records:  10_000,
			memory:   256 << 10,
			room:     0,
			maxScans: 14,
		},
		// Each part is divided until it has one record. A binary tree with 50 leaves has 99 nodes.
		{
			name:     "no room and no memory",
			records:  50,
			memory:   1,
			room:     0,
			maxScans: 99,
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			random := shuffled(test.records)
			ascending := slices.Sorted(slices.Values(random))
			descending := slices.Clone(ascending)
			slices.Reverse(descending)

			r := Resources{MemoryBytes: test.memory, Scratch: newScratch(t, test.room)}
			for i, numbers := range [][]int{random, ascending, descending} {
				if scans := checkSort(t, r, numbers, nil); scans > test.maxScans {
					t.Errorf("order %d takes %d scans, want at most %d", i, scans, test.maxScans)
				}
			}
		})
	}
}

func TestSortWorksWithoutScratchFile(t *testing.T) {
	unwritable := &Scratch{FS: vfstest.NewMem(), Dir: "missing"}
	for _, scratch := range []*Scratch{nil, unwritable} {
		checkSort(t, Resources{MemoryBytes: 32 << 10, Scratch: scratch}, shuffled(1000), nil)
	}
}

// If the scratch file fails halfway through the merge, the result continues after the last record that was visited.
// That takes one or two more scans. The file is either evicted to free its space, or its last block is corrupted.
func TestFailureDuringTheMerge(t *testing.T) {
	scratch := newScratch(t, plenty)
	damage := func() {
		for key := range scratch.files.Range {
			f := key.(*scratchFile)
			if _, err := f.WriteAt([]byte("damage"), f.size.Load()-10); err != nil {
				t.Error(err)
			}
		}
	}

	for name, fail := range map[string]func(){"eviction": scratch.Evict, "damage": damage} {
		scans := checkSort(t, Resources{MemoryBytes: 256 << 10, Scratch: scratch}, shuffled(10_000), fail)
		if scans < 2 || scans > 3 {
			t.Errorf("%d scans after %s, want 2 or 3", scans, name)
		}
	}
}

// The test sorts 16 MB with 512 KiB of memory, and measures the heap at the end of the scan and at the first record of
// the final merge. It allows a quarter more for the few blocks that Resources.MemoryBytes does not cover.
func TestMemoryIsBounded(t *testing.T) {
	const memory = 512 << 10
	liveBytes := func() int64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.GC() // sync.Pools are emptied only by the second collection
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}

	in := source{numbers: shuffled(150_000)} // more runs than one merge can take
	before := liveBytes()
	check := func(phase string) {
		if used := liveBytes() - before; used > memory*5/4 {
			t.Errorf("the %s holds %d bytes, want at most %d", phase, used, memory*5/4)
		}
	}
	scan := func(add func(key, value []byte)) error {
		defer check("scan")
		return in.scan(add)
	}

	stop := errors.New("stop")
	r := Resources{MemoryBytes: memory, Scratch: newScratch(t, plenty)}
	err := Sort(r, scan, t.Context().Err, func(_, _ []byte) error {
		check("merge")
		return stop
	})
	if !errors.Is(err, stop) {
		t.Errorf("got %v, want the error of visit", err)
	}
}

// Sort calls its pace function during a merge. An error from that function ends the sort, without another scan.
func TestPaceEndsAMerge(t *testing.T) {
	in := source{numbers: shuffled(1000)}
	r := Resources{MemoryBytes: 8 << 10, Scratch: newScratch(t, plenty)}
	err := Sort(r, in.scan, func() error { return context.Canceled }, func(_, _ []byte) error { return nil })
	if !errors.Is(err, context.Canceled) || in.scans != 1 {
		t.Errorf("got %v after %d scans, want context.Canceled after 1", err, in.scans)
	}
}

func TestDuplicateKeysAreRejected(t *testing.T) {
	for _, memory := range []int{1, 1 << 20} {
		in := source{numbers: []int{2, 1, 2, 3}}
		r := Resources{MemoryBytes: memory}
		if Sort(r, in.scan, t.Context().Err, func(_, _ []byte) error { return nil }) == nil {
			t.Errorf("Sort of a duplicate key with %d bytes of memory succeeded, want an error", memory)
		}
	}
}
