package wal

import (
	"math/rand/v2"
	"strings"
	"testing"

	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/disk/vfs/vfstest"
	"raftsman.dev/node/raft"
)

// The first write to a preallocated block makes the next sync commit the file system's journal, which is slow. The log
// therefore writes 512 KiB of zeros ahead of its records, so that few syncs of small writes touch new blocks. Large
// writes get hardly any zeros, because the zeros double the bytes written. The zeros never overwrite an entry, even
// after a restart in the middle of a segment. A copy-on-write file system gains nothing from zeros, and gets none.
func TestZerosAhead(t *testing.T) {
	const writes = 200

	for name, c := range map[string]struct {
		sizes       []int
		copyOnWrite bool
		maxCommits  int
		maxBytes    float64 // bytes written per byte of payload
	}{
		// One batch of zeros serves about 50 writes. Each byte is written twice, and some zeros are wasted or repeated
		// at the restart.
		"small": {sizes: []int{10_000}, maxCommits: writes / 10, maxBytes: 2.7},
		// Every sync may touch new blocks, but there must be almost no zeros.
		"mostly large":  {sizes: []int{200_000, 1000}, maxCommits: writes, maxBytes: 1.2},
		"copy-on-write": {sizes: []int{10_000}, copyOnWrite: true, maxCommits: writes, maxBytes: 1.1},
	} {
		t.Run(name, func(t *testing.T) {
			disk := vfstest.NewMem()
			journal := &journalFS{ends: map[string]int64{}, copyOnWrite: c.copyOnWrite}
			var want model
			payload := 0

			// Write half of the entries, lose power, and write the other half.
			for range 2 {
				journal.FS = disk
				l, got, err := Open(journal, "log", Options{SegmentBytes: 1500 << 10, Create: true, Salt: testSalt})
				must(t, err)
				want.check(t, got, "after a restart")

				for i := range writes / 2 {
					size := c.sizes[i%len(c.sizes)]
					batch := raft.Batch{Entries: []raft.Entry{entry(len(want.entries)+1, 1, strings.Repeat("x", size))}}
					must(t, l.Append([]raft.Batch{batch}))
					want.apply(batch)
					payload += size
				}
				disk = disk.Crash(rand.New(rand.NewPCG(1, 2)))
			}

			_, got, err := Open(disk, "log", Options{Salt: testSalt})
			must(t, err)
			want.check(t, got, "at the end")

			if journal.commits > c.maxCommits {
				t.Errorf("%d of %d syncs touched new blocks, want at most %d", journal.commits, writes, c.maxCommits)
			}
			if bytes := float64(journal.bytes) / float64(payload); bytes > c.maxBytes {
				t.Errorf("%.2f bytes were written per byte of payload, want at most %.2f", bytes, c.maxBytes)
			}
		})
	}
}

// journalFS counts the syncs for which a real file system would commit its journal, namely those that follow a write to
// a new block.
type journalFS struct {
	vfs.FS
	copyOnWrite bool

	ends    map[string]int64 // the last written block of each file
	pending bool
	commits int
	bytes   int
}

func (j *journalFS) Create(name string) (vfs.File, error) {
	file, err := j.FS.Create(name)
	return journalFile{File: file, name: name, journal: j}, err
}

func (j *journalFS) Open(name string) (vfs.File, error) {
	file, err := j.FS.Open(name)
	return journalFile{File: file, name: name, journal: j}, err
}

type journalFile struct {
	vfs.File
	name    string
	journal *journalFS
}

func (f journalFile) WriteAt(b []byte, at int64) (int, error) {
	j := f.journal
	j.bytes += len(b)
	if block := (at + int64(len(b)) - 1) / pageBytes; block > j.ends[f.name] {
		j.ends[f.name] = block
		j.pending = true
	}
	return f.File.WriteAt(b, at)
}

func (f journalFile) IsCopyOnWrite() bool { return f.journal.copyOnWrite }

func (f journalFile) Sync() error {
	if f.journal.pending {
		f.journal.commits++
	}
	f.journal.pending = false
	return f.File.Sync()
}
