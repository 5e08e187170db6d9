package lsm

import (
	"errors"
	"maps"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// Warm loads tables into the page cache after a start. It reads as many tables as fit in its limit, starting with the
// tables of keys (rows that begin with "k"), and then the newest tables of values (rows that begin with "v"). The test
// has four tables of 1 MiB and a limit of 2.5 MiB, so only "k" and "v3" are read.
func TestWarmReadsKeysAndNewestValues(t *testing.T) {
	const mebibyte = 1 << 20

	disk := &sequentialReads{FS: vfs.NewMem(), bytes: map[string]int{}}
	e := New("store", Options{
		FS:              disk,
		MemTableBytes:   4 * mebibyte,
		BlockCacheBytes: mebibyte,
		Logger:          pebble.DefaultLogger,
	})
	opened, err := e.Open(1, false, func(err error) { t.Error(err) })
	if err != nil {
		t.Fatal(err)
	}
	defer opened.Close()

	d := opened.(db)
	for _, key := range []string{"k", "v1", "v2", "v3"} {
		if err := errors.Join(d.Set([]byte(key), make([]byte, mebibyte), pebble.NoSync), d.Flush()); err != nil {
			t.Fatal(err)
		}
	}

	levels, err := d.SSTables()
	if err != nil {
		t.Fatal(err)
	}
	want := map[string]int{}
	for _, table := range slices.Concat(levels...) {
		if key := string(table.Smallest.UserKey); key == "k" || key == "v3" {
			want[d.tablePath(uint64(table.BackingSSTNum))] = int(table.Size)
		}
	}

	if len(want) != 2 {
		t.Fatalf("found %d tables that start at k or v3, want 2", len(want))
	}

	d.Warm(t.Context(), 2.5*mebibyte)
	if !maps.Equal(disk.bytes, want) {
		t.Errorf("bytes read per table = %v, want %v", disk.bytes, want)
	}
}

// sequentialReads counts the bytes that Read returns from each table. Pebble itself uses ReadAt.
type sequentialReads struct {
	vfs.FS
	bytes map[string]int
}

func (s *sequentialReads) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	file, err := s.FS.Open(name, options...)
	if err != nil || !isTable(name) {
		return file, err
	}
	return countedTable{File: file, name: name, reads: s}, nil
}

type countedTable struct {
	vfs.File
	name  string
	reads *sequentialReads
}

func (f countedTable) Read(b []byte) (int, error) {
	n, err := f.File.Read(b)
	f.reads.bytes[f.name] += n
	return n, err
}
