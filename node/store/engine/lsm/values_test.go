package lsm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"raftsman.dev/node/store/engine"
	"raftsman.dev/node/store/engine/valuefile"
	"raftsman.dev/node/wait"
)

const (
	// smallMemTable gives value files of testFileBytes, which hold 64 values of testValueBytes.
	smallMemTable  = 64 << 10
	testFileBytes  = memTablesPerFile * smallMemTable
	testValueBytes = 4 << 10
	generationDir  = "store/gen-0000000000000001"
)

// quietLogger records Pebble's errors, which stop a member.
type quietLogger struct {
	pebble.Logger
	errors *atomic.Int64
}

func (quietLogger) Infof(string, ...any) {}

func (l quietLogger) Errorf(string, ...any) { l.errors.Add(1) }

func smallOptions(fs vfs.FS) Options {
	return Options{
		FS:              fs,
		MemTableBytes:   smallMemTable,
		BlockCacheBytes: 512 << 10,
		Logger:          quietLogger{pebble.DefaultLogger, new(atomic.Int64)},
	}
}

// openSmall opens or creates generation 1 of a store with small value files.
func openSmall(t *testing.T, fs vfs.FS) db {
	t.Helper()
	return openWith(t, smallOptions(fs), func(err error) { t.Error(err) })
}

func valueKey(revision int, name string) []byte {
	return append(binary.BigEndian.AppendUint64([]byte{engine.ValueKind}, uint64(revision)), name...)
}

// valueOf returns the value that appendValues writes at a revision.
func valueOf(revision int) []byte {
	return bytes.Repeat(fmt.Appendf(nil, "%07d,", revision), testValueBytes/8)
}

func commit(t *testing.T, d db, fill func(*engine.Writer)) {
	t.Helper()
	rows := engine.Writer{Batch: d.NewBatch(0)}
	fill(&rows)
	must(t, errors.Join(rows.Commit(), rows.Close()))
}

// appendValues appends a value for each revision in [from, to), each in a batch of its own.
func appendValues(t *testing.T, d db, from, to int) {
	t.Helper()
	for revision := from; revision < to; revision++ {
		commit(t, d, func(rows *engine.Writer) { rows.Append(valueKey(revision, "key"), valueOf(revision)) })
	}
}

// deleteValues deletes the values of the revisions in [from, to) that keep rejects.
func deleteValues(t *testing.T, d db, from, to int, keep func(revision int) bool) {
	t.Helper()
	commit(t, d, func(rows *engine.Writer) {
		for revision := from; revision < to; revision++ {
			if !keep(revision) {
				rows.DeleteSized(valueKey(revision, "key"), testValueBytes)
			}
		}
	})
}

func keepNone(int) bool { return false }

// requireValues checks that r has the values that appendValues has written for the revisions in [from, to).
func requireValues(t *testing.T, r engine.Reader, from, to int) {
	t.Helper()
	for revision := from; revision < to; revision++ {
		value, closer, err := r.Get(valueKey(revision, "key"))
		if closer == nil || !bytes.Equal(value, valueOf(revision)) {
			t.Fatalf("the value of revision %d is missing or wrong; error: %v", revision, err)
		}
		must(t, closer.Close())
	}
}

// settle waits, in virtual time, until the collector has nothing to do.
func settle(t *testing.T) {
	t.Helper()
	must(t, wait.Sleep(t.Context(), 10*collectPause))
	synctest.Wait()
}

// valueFileBytes returns the number and the size of the value files on a disk.
func valueFileBytes(t *testing.T, fs vfs.FS) (files int, bytes int64) {
	t.Helper()
	numbers, err := valuefile.Numbers(fs, generationDir)
	must(t, err)

	for _, number := range numbers {
		info, err := fs.Stat(fs.PathJoin(generationDir, valuefile.Name(number)))
		must(t, err)
		bytes += info.Size()
	}
	return len(numbers), bytes
}

// watchValueFiles returns a file system that calls f before each operation on a value file, which fails if f does.
func watchValueFiles(fs vfs.FS, f func(errorfs.Op) error) vfs.FS {
	return errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if strings.HasSuffix(op.Path, valuefile.Suffix) {
			return f(op)
		}
		return nil
	}))
}

func isSync(op errorfs.Op) bool {
	return op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData
}

// A few deletions cause no rewrite, but many deletions free their space, without any further write.
func TestValuesAreWrittenOnce(t *testing.T) {
	const values = 1000
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMem()
		var created atomic.Int64
		d := openSmall(t, watchValueFiles(disk, func(op errorfs.Op) error {
			if op.Kind == errorfs.OpCreate {
				created.Add(1)
			}
			return nil
		}))
		defer d.Close()

		appendValues(t, d, 0, values)
		deleteValues(t, d, 0, values, func(revision int) bool { return revision%5 != 0 })
		settle(t)
		if files, _ := valueFileBytes(t, disk); int64(files) != created.Load() {
			t.Errorf("%d files were created, but only %d exist: want no rewrite", created.Load(), files)
		}
		if tables := d.Metrics().Total().TablesSize; tables > values*testValueBytes/20 {
			t.Errorf("Pebble has %d bytes, want no values in it", tables)
		}

		deleteValues(t, d, 0, values, func(revision int) bool { return revision%5 == 0 || revision%5 == 1 })
		settle(t)
		const live = values / 5 * testValueBytes
		files, size := valueFileBytes(t, disk)
		if limit := int64(live*3/2 + 2*testFileBytes); size > limit {
			t.Errorf("the files have %d bytes for %d live bytes, want at most %d", size, live, limit)
		}
		if limit := 2 * (1 + int(size)/testFileBytes); files > limit {
			t.Errorf("there are %d files, want neighbours to be merged into at most %d", files, limit)
		}
		if got := d.Size(); got < size*9/10 {
			t.Errorf("Size = %d, want about the files' %d bytes or more", got, size)
		}
	})
}

// Values that compress well fill a file's index before the file reaches its size, also in a rewrite.
func TestFilesHaveLimitedRecords(t *testing.T) {
	const files, perBatch = 6, 64
	const values = files * maxFileRecords
	small := func(revision int) []byte { return valueOf(revision)[:8] }

	disk := vfs.NewMem()
	d := openSmall(t, disk)
	for first := 0; first < values; first += perBatch {
		commit(t, d, func(rows *engine.Writer) {
			for revision := first; revision < first+perBatch; revision++ {
				rows.Append(valueKey(revision, "key"), small(revision))
			}
		})
	}
	if got, _ := valueFileBytes(t, disk); got != files {
		t.Errorf("%d values are in %d files, want %d", values, got, files)
	}

	commit(t, d, func(rows *engine.Writer) {
		for revision := range values {
			if revision%3 != 0 {
				rows.DeleteSized(valueKey(revision, "key"), len(small(revision)))
			}
		}
	})
	must(t, errors.Join(d.Reclaim(t.Context()), d.Flush(), d.Close()))

	d = openSmall(t, disk)
	defer d.Close()
	for _, f := range d.values.set.Load().files() {
		if records := f.Extent().Records; records > maxFileRecords {
			t.Errorf("%s has %d records, want at most %d", f.Path, records, maxFileRecords)
		}
	}
	for revision := 0; revision < values; revision += 3 {
		value, closer, err := d.Get(valueKey(revision, "key"))
		if closer == nil || !bytes.Equal(value, small(revision)) {
			t.Fatalf("the value of revision %d is missing or wrong; error: %v", revision, err)
		}
		must(t, closer.Close())
	}
}

// The rewrites after one compaction share their flushes.
func TestRewritesShareFlushes(t *testing.T) {
	const files = 4 * maxRetiredFiles
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMem()
		d := openSmall(t, disk)
		defer d.Close()

		const values = files * testFileBytes / testValueBytes
		appendValues(t, d, 0, values)
		settle(t)
		before := d.Metrics().Flush.Count

		// Each file stays too full to be merged with a neighbour, so each rewrite replaces one file.
		deleteValues(t, d, 0, values, func(revision int) bool { return revision%20 >= 9 })
		settle(t)
		_, size := valueFileBytes(t, disk)
		rewrites := (files*testFileBytes - size) / (testFileBytes * 9 / 20)
		if flushes := d.Metrics().Flush.Count - before; rewrites < maxRetiredFiles || flushes > rewrites/2 {
			t.Errorf("%d rewrites took %d flushes, want several rewrites for each flush", rewrites, flushes)
		}
	})
}

// A long read keeps the values that it can see, but not the values that were written and deleted after it began.
func TestSnapshotHoldsBackOnlyItsOwnFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMem()
		d := openSmall(t, disk)
		defer d.Close()

		appendValues(t, d, 0, 128)
		long := d.NewSnapshot()
		appendValues(t, d, 128, 1024)
		deleteValues(t, d, 0, 1024, keepNone)
		settle(t)

		requireValues(t, long, 0, 128)
		if files, _ := valueFileBytes(t, disk); files > 4 {
			t.Errorf("%d files exist during the read, want only its own and the newest", files)
		}

		must(t, long.Close())
		settle(t)
		if files, _ := valueFileBytes(t, disk); files > 1 {
			t.Errorf("%d files exist after the read, want only the newest", files)
		}
	})
}

// The garbage in the files is known after a restart, and Reclaim frees all of it, also in the newest file.
func TestReclaimFreesAllDeletedValues(t *testing.T) {
	disk := vfs.NewMem()
	d := openSmall(t, disk)
	appendValues(t, d, 0, 200)
	deleteValues(t, d, 0, 10, keepNone)
	must(t, errors.Join(d.Flush(), d.Close()))

	d = openSmall(t, disk)
	defer d.Close()
	appendValues(t, d, 200, 220)
	deleteValues(t, d, 210, 220, keepNone)
	must(t, d.Reclaim(t.Context()))

	requireValues(t, d, 10, 210)
	if _, size := valueFileBytes(t, disk); size > 203*testValueBytes {
		t.Errorf("the files have %d bytes, want only the 200 live values", size)
	}
}

// A start replays the log since the last flush, so values must cause flushes although they fill no memtable.
func TestValuesCauseFlushes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewCrashableMem()
		d := openSmall(t, disk)
		defer d.Close()
		must(t, syncDir(disk, ""))
		must(t, syncDir(disk, "store"))

		const values = testFileBytes / testValueBytes
		appendValues(t, d, 0, values)
		settle(t)

		recovered := openSmall(t, disk.CrashClone(vfs.CrashCloneCfg{}))
		defer recovered.Close()
		requireValues(t, recovered, 0, values)
	})
}

// On a full disk, values go to the memtables as all other rows do, so that the deletions behind them can be applied.
func TestValuesWithoutDiskSpace(t *testing.T) {
	for _, failing := range []errorfs.OpKind{errorfs.OpCreate, errorfs.OpFileWrite} {
		disk := vfs.NewMem()
		var full atomic.Bool
		d := openSmall(t, watchValueFiles(disk, func(op errorfs.Op) error {
			if full.Load() && op.Kind == failing {
				return syscall.ENOSPC
			}
			return nil
		}))

		for i := range 6 {
			full.Store(i%2 == 1)
			appendValues(t, d, 50*i, 50*(i+1))
		}
		requireValues(t, d, 0, 300)
		must(t, errors.Join(d.Flush(), d.Close()))

		d = openSmall(t, disk)
		requireValues(t, d, 0, 300)
		must(t, d.Close())
	}
}

// nearlyFullFS reports a fixed amount of free space.
type nearlyFullFS struct {
	vfs.FS
	free uint64
}

func (f nearlyFullFS) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: f.free}, nil
}

func TestValuesLeaveTheReserveFree(t *testing.T) {
	const reserve = 64 << 20
	for free, wantFiles := range map[uint64]int{reserve - 1: 0, 2 * reserve: 1} {
		disk := vfs.NewMem()
		options := smallOptions(nearlyFullFS{disk, free})
		options.DiskFull.ReserveBytes = reserve
		d := openWith(t, options, func(err error) { t.Error(err) })

		appendValues(t, d, 0, 3)
		requireValues(t, d, 0, 3)
		if files, _ := valueFileBytes(t, disk); files != wantFiles {
			t.Errorf("with %d free bytes there are %d value files, want %d", free, files, wantFiles)
		}
		must(t, d.Close())
	}
}

// After a failed sync the kernel may have dropped the values, so nothing that refers to them may become durable.
func TestFailedValueSyncIsNotRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var failOnce sync.Once
		options := smallOptions(watchValueFiles(vfs.NewMem(), func(op errorfs.Op) (err error) {
			if isSync(op) {
				failOnce.Do(func() { err = syscall.ENOSPC })
			}
			return err
		}))
		options.DiskFull.Wait = func(error) error { return wait.Sleep(t.Context(), time.Second) }
		d := openWith(t, options, func(err error) { t.Error(err) })
		defer d.Close()

		appendValues(t, d, 0, 1)
		flushed, err := d.AsyncFlush()
		must(t, err)
		select {
		case <-flushed:
			t.Error("the flush has succeeded after a failed sync")
		case <-time.After(time.Minute):
		}

		rows := d.NewBatch(0)
		defer rows.Close()
		err = errors.Join(rows.Append(valueKey(1, "key"), valueOf(1)), rows.Commit())
		if err == nil || isShortage(err) {
			t.Errorf("the next commit returns %v, want an error that is not retried", err)
		}
	})
}

// The writer waits if it is faster than the syncs, or than the collector.
func TestWriterKeepsPaceWithBackgroundWork(t *testing.T) {
	for name, isSlow := range map[string]func(errorfs.Op) bool{
		"syncs":    isSync,
		"rewrites": func(op errorfs.Op) bool { return op.Kind == errorfs.OpOpen },
	} {
		synctest.Test(t, func(t *testing.T) {
			disk := vfs.NewMem()
			d := openSmall(t, watchValueFiles(disk, func(op errorfs.Op) error {
				if isSlow(op) {
					<-time.After(maxCollectorDelay / 5)
				}
				return nil
			}))
			defer d.Close()

			const perRound, rounds = 32, 300
			for i := range rounds {
				appendValues(t, d, perRound*i, perRound*(i+1))
				deleteValues(t, d, perRound*i, perRound*(i+1), keepNone)
				if unsynced, _ := d.values.syncer.state(); unsynced > (maxUnsyncedMemTables+1)*smallMemTable {
					t.Fatalf("slow %s: %d bytes are not synced", name, unsynced)
				}
				must(t, wait.Sleep(t.Context(), collectPause/10))
			}

			if files, _ := valueFileBytes(t, disk); files > 6*maxMergedFiles {
				t.Errorf("slow %s: there are %d files without a live value", name, files)
			}
		})
	}
}

// A store with more files than it may open reads all of them.
func TestOpenValueFilesAreLimited(t *testing.T) {
	var open, mostOpen atomic.Int64
	options := smallOptions(countingFS{vfs.NewMem(), &open, &mostOpen})
	options.OpenFiles = pebbleMinOpenFiles
	d := openWith(t, options, func(err error) { t.Error(err) })

	const values = 3 * minOpenValueFiles * testFileBytes / testValueBytes
	appendValues(t, d, 0, values)
	requireValues(t, d, 0, values)
	requireValues(t, d, 0, values)
	if got := mostOpen.Load(); got > minOpenValueFiles+1 {
		t.Errorf("%d value files were open for reading, want at most %d", got, minOpenValueFiles+1)
	}

	must(t, d.Close())
	if got := open.Load(); got != 0 {
		t.Errorf("%d value files are open after Close", got)
	}
}

// countingFS counts the value files that are open for reading.
type countingFS struct {
	vfs.FS
	open, mostOpen *atomic.Int64
}

func (f countingFS) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	file, err := f.FS.Open(name, options...)
	if err != nil || !strings.HasSuffix(name, valuefile.Suffix) {
		return file, err
	}
	f.mostOpen.Store(max(f.mostOpen.Load(), f.open.Add(1)))
	return countedFile{file, f.open}, nil
}

type countedFile struct {
	vfs.File
	open *atomic.Int64
}

func (f countedFile) Close() error {
	f.open.Add(-1)
	return f.File.Close()
}

// flipByte inverts a byte of a file.
func flipByte(t *testing.T, fs vfs.FS, path string, offset int64) {
	t.Helper()
	f, err := fs.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
	must(t, err)

	b := make([]byte, 1)
	_, readErr := f.ReadAt(b, offset)
	_, writeErr := f.WriteAt([]byte{^b[0]}, offset)
	must(t, errors.Join(readErr, writeErr, f.Close()))
}

// Damage is reported with the file's name by each kind of read, and costs only the damaged value.
func TestDamagedValueFile(t *testing.T) {
	const damagedRevision = 2
	recordBytes := valuefile.RecordBytes(valueKey(0, "key"), testValueBytes)

	for part, offset := range map[string]int64{"header": 10, "value": 100} {
		disk := vfs.NewMem()
		d := openSmall(t, disk)
		appendValues(t, d, 0, 100)
		must(t, errors.Join(d.Flush(), d.Close()))

		name := valuefile.Name(1)
		flipByte(t, disk, disk.PathJoin(generationDir, name), damagedRevision*recordBytes+offset)
		var reports atomic.Int64
		d = openWith(t, smallOptions(disk), func(error) { reports.Add(1) })

		_, _, get := d.Get(valueKey(damagedRevision, "key"))
		iteration := engine.EachRow(d.NewIter, "all", nil, nil, func(_, _ []byte) error { return nil })
		_, check := d.CheckFile(valueFileNumbers+2, func(int) error { return nil })
		deleteValues(t, d, 5, 6, keepNone)
		rewrite := d.Reclaim(t.Context())
		reads := map[string]error{"get": get, "iteration": iteration, "check": check, "rewrite": rewrite}
		for read, err := range reads {
			if !errors.Is(err, engine.ErrCorrupt) || !strings.Contains(err.Error(), name) {
				t.Errorf("damaged %s: the %s returns %v, want ErrCorrupt with %s", part, read, err, name)
			}
		}
		if got := reports.Load(); got != 3 {
			t.Errorf("damaged %s: %d reports, want one each from the get, the iteration and the rewrite", part, got)
		}

		requireValues(t, d, 6, 100)
		must(t, errors.Join(d.Flush(), d.Close()))

		salvage, err := OpenForSalvage("store", smallOptions(disk))
		must(t, err)
		found := 0
		must(t, errors.Join(salvage.Values(func(_, _ []byte) error {
			found++
			return nil
		}), salvage.Close()))
		if found != 98 {
			t.Errorf("damaged %s: %d values are salvaged, want all but the damaged and the deleted value", part, found)
		}
	}
}

func TestMissingOrShortValueFileIsCorruption(t *testing.T) {
	path := generationDir + "/" + valuefile.Name(1)
	for name, damage := range map[string]func(vfs.FS) error{
		"missing": func(fs vfs.FS) error { return fs.Remove(path) },
		"short":   func(fs vfs.FS) error { return vfs.LimitedCopy(fs, generationDir+"/"+valuefile.Name(2), path, 100) },
	} {
		disk := vfs.NewMem()
		d := openSmall(t, disk)
		appendValues(t, d, 0, 100)
		must(t, errors.Join(d.Flush(), d.Close(), damage(disk)))

		_, err := New("store", smallOptions(disk)).Open(1, true, func(error) {})
		if !errors.Is(err, engine.ErrCorrupt) || !strings.Contains(err.Error(), valuefile.Name(1)) {
			t.Errorf("%s file: Open returns %v, want ErrCorrupt with the file's name", name, err)
		}
	}
}

// A loaded snapshot has its values in files, and keeps them after a power loss.
func TestLoadedValues(t *testing.T) {
	disk := vfs.NewCrashableMem()
	d := openSmall(t, disk)
	defer d.Close()
	must(t, errors.Join(syncDir(disk, ""), syncDir(disk, "store")))

	want := rowModel{"a": "first row"}
	load := d.NewLoader()
	must(t, load.Set([]byte("a"), []byte(want["a"])))
	for revision := range 200 {
		key := valueKey(revision, strings.Repeat("k", 3*revision)) // the last keys are too long for a value file
		want[string(key)] = string(valueOf(revision))
		must(t, load.Append(key, valueOf(revision)))
	}
	must(t, errors.Join(load.Finish(), load.Close()))

	recovered := openSmall(t, disk.CrashClone(vfs.CrashCloneCfg{}))
	defer recovered.Close()
	for _, r := range []db{d, recovered} {
		want.require(t, r, rand.New(rand.NewPCG(1, 1)))
	}
	if files, _ := valueFileBytes(t, disk); files < 2 {
		t.Errorf("there are %d value files, want several", files)
	}
}

// rowModel holds the rows that a database should have.
type rowModel map[string]string

// require checks that r has exactly these rows, by an iteration, by gets, and by seeks within random bounds.
func (m rowModel) require(t *testing.T, r engine.Reader, random *rand.Rand) {
	t.Helper()
	var got []string
	must(t, engine.EachRow(r.NewIter, "all", nil, nil, func(key, value []byte) error {
		got = append(got, string(key))
		if m[string(key)] != string(value) {
			return fmt.Errorf("row %x has a wrong value, or should not exist", key)
		}
		return nil
	}))
	keys := slices.Sorted(maps.Keys(m))
	if !slices.Equal(got, keys) {
		t.Fatalf("the iteration returns %d rows, want these %d in order: %x", len(got), len(keys), keys)
	}

	for key, want := range m {
		value, closer, err := r.Get([]byte(key))
		if closer == nil || string(value) != want {
			t.Fatalf("Get(%x) finds no row, or a wrong value; error: %v", key, err)
		}
		must(t, closer.Close())
	}
	if len(keys) > 1 {
		requireSeeks(t, r, keys, random)
	}
}

func requireSeeks(t *testing.T, r engine.Reader, keys []string, random *rand.Rand) {
	t.Helper()
	it, err := r.NewIter(nil, nil)
	must(t, err)
	defer it.Close()

	end := 1 + random.IntN(len(keys)-1)
	it.SetBounds([]byte{0}, []byte(keys[end]))
	for range 10 {
		i := random.IntN(end)
		if !it.Seek([]byte(keys[i])) || string(it.Key()) != keys[i] {
			t.Fatalf("a seek to %x does not find that row; error: %v", keys[i], it.Error())
		}

		found := it.Seek(successor([]byte(keys[i])))
		if found != (i+1 < end) || (found && string(it.Key()) != keys[i+1]) {
			t.Fatalf("a seek past %x does not find the next row before %x; error: %v", keys[i], keys[end], it.Error())
		}
	}
}
