package kv

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"raftsman.dev/node/store/engine/lsm"
)

// fullDisk simulates a full disk. While full is set, the operation op fails with err on the paths that files selects.
type fullDisk struct {
	full  atomic.Bool
	op    errorfs.OpKind
	files func(path string) bool
	err   error
	left  atomic.Uint64 // reported free space, in bytes
}

func (d *fullDisk) fs(under vfs.FS) vfs.FS {
	return diskUsageFS{errorfs.Wrap(under, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if d.full.Load() && op.Kind == d.op && d.files(op.Path) {
			return d.err
		}
		return nil
	})), d}
}

// diskUsageFS reports the free space of a fullDisk.
type diskUsageFS struct {
	vfs.FS
	d *fullDisk
}

func (f diskUsageFS) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: f.d.left.Load()}, nil
}

// A flush that fails, for lack of space or another reason, waits in DiskFullPolicy.Wait and is then retried. Reads and
// writes continue in the meantime. Once there is space, the flush succeeds and no data is lost.
func TestFullDisk(t *testing.T) {
	table := func(path string) bool { return strings.HasSuffix(path, ".sst") }
	manifest := func(path string) bool { return strings.Contains(path, "MANIFEST-") }
	dir := func(path string) bool { return !strings.Contains(path, ".") && !manifest(path) }

	// In each case, the operation op fails with err on the given files.
	for _, c := range []struct {
		name  string
		op    errorfs.OpKind
		files func(string) bool
		err   error
		// With lowSpace, no operation fails. Instead, the disk reports less free space than
		// DiskFullPolicy.ReserveBytes, which the store must itself turn into err.
		lowSpace bool
	}{
		{name: "no space for a table", op: errorfs.OpFileWrite, files: table, err: syscall.ENOSPC},
		{name: "no space to create a table", op: errorfs.OpCreate, files: table, err: syscall.ENOSPC},
		{name: "no file descriptor to create a table", op: errorfs.OpCreate, files: table, err: syscall.EMFILE},
		{name: "no space when the directory is synced", op: errorfs.OpFileSync, files: dir, err: syscall.ENOSPC},
		{name: "no space for the manifest", op: errorfs.OpFileWrite, files: manifest, err: syscall.ENOSPC},
		{name: "only the reserve is left", lowSpace: true, err: syscall.ENOSPC},
	} {
		t.Run(c.name, func(t *testing.T) {
			disk, under := &fullDisk{op: c.op, files: c.files, err: c.err}, vfs.NewMem()
			disk.left.Store(1 << 30)
			// Wait reports each failure on waits, and blocks until the test allows a retry through more.
			waits, more := make(chan error), make(chan struct{})
			opts := smallOptions(disk.fs(under))
			opts.DiskFull = lsm.DiskFullPolicy{
				ReserveBytes: 1 << 20,
				Wait:         func(err error) error { waits <- err; <-more; return nil },
			}
			s := mustOpen(t, "s", opts)
			applyAndRead(t, s, 1, 50)
			if c.lowSpace {
				disk.left.Store(100)
			} else {
				disk.full.Store(true)
			}
			flushed := make(chan error, 1)
			go func() { flushed <- s.Flush() }()

			// The flush keeps failing, while the store stays usable.
			for range 3 {
				select {
				case err := <-waits:
					if !errors.Is(err, c.err) {
						t.Fatalf("Wait was called with %v, want %v", err, c.err)
					}
				case <-time.After(10 * time.Second):
					t.Fatal("the failing flush did not call Wait within 10 s")
				}
				applyAndRead(t, s, s.Applied().Index+1, 10)
				more <- struct{}{}
			}

			// Free the space, and let the flush retry.
			<-waits
			disk.full.Store(false)
			disk.left.Store(1 << 30)
			more <- struct{}{}
			if err := <-flushed; err != nil {
				t.Fatalf("flush: %v", err)
			}

			durable, err := s.DurableIndex()
			if err != nil || durable < 50 {
				t.Fatalf("DurableIndex = %d, %v; want at least 50", durable, err)
			}

			must(t, s.Close())
			s = mustOpen(t, "s", smallOptions(under))
			if got := s.Applied().Index; got < 50 {
				t.Errorf("applied index after reopening = %d, want at least 50", got)
			}

			must(t, s.Close())
		})
	}
}

// applyAndRead applies n puts of different keys, starting at index from, and reads the last one.
func applyAndRead(t *testing.T, s *Store, from uint64, n int) {
	t.Helper()
	var entries []Entry
	for i := from; i < from+uint64(n); i++ {
		c := Command{
			ID:    CommandID{Origin: 1, Incarnation: 1, Seq: i},
			Floor: 1,
			Txn:   Txn{Success: []Op{{Put: &PutRequest{Key: fmt.Appendf(nil, "k%d", i), Value: []byte("v")}}}},
		}
		entries = append(entries, Entry{Index: i, Term: 1, Command: c.AppendTo(nil)})
	}

	if _, err := s.Apply(entries, 0, nil); err != nil {
		t.Fatal(err)
	}

	last := fmt.Appendf(nil, "k%d", from+uint64(n)-1)
	res, err := s.Read(context.Background(), Txn{Success: []Op{{Range: &RangeRequest{Key: last}}}})
	if err != nil || len(res.Responses[0].Range.KVs) != 1 {
		t.Fatalf("get %s = %+v, %v; want one key", last, res, err)
	}
}
