package lsm

import (
	"bytes"
	"cmp"
	"container/list"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sort"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"raftsman.dev/node/raft/codec"
	"raftsman.dev/node/store/engine"
	"raftsman.dev/node/store/engine/valuefile"
	"raftsman.dev/node/wait"
)

// fileKind is the first key byte of the rows that describe the value files. It sorts after all of the store's kinds,
// and readers do not see it.
const fileKind = 0xfe

const (
	// maxFileRecords is the number of records at which a file is full. It keeps the index at about 64 KiB, so that a
	// file opens quickly.
	maxFileRecords = 4096
	// memTablesPerFile is the size at which a file is full, in memtables.
	memTablesPerFile = 4
	// filesPerReserve limits that size on a small volume, where a rewritten file must fit into the disk reserve.
	filesPerReserve = 4
	// defaultOpenFiles is the default of Options.OpenFiles.
	defaultOpenFiles = 1000
	// However low that option is, Pebble keeps pebbleMinOpenFiles open, and the value files minOpenValueFiles.
	pebbleMinOpenFiles = 74
	minOpenValueFiles  = 8
	// fileOverhead is the approximate memory of a file that is not open, without its first and last key.
	fileOverhead = 400
)

// values holds the value files of one generation. The package doc explains how they work together with Pebble.
type values struct {
	opts         Options
	dir          string
	directory    vfs.File // stays open, so that a sync needs no new file descriptor
	db           *pebble.DB
	onCorruption func(error)
	fileBytes    int64 // the size at which a file is full

	set        atomic.Pointer[fileSet]
	lastNumber atomic.Uint64
	cache      valuefile.Cache
	buffers    sync.Pool // of *readBuffer
	pending    sync.Pool // of *valuefile.Pending

	// committing is held for each commit that involves the files, and to take a snapshot. It guards the fields below.
	committing lock
	commits    uint64 // the number of such commits
	appender   appender

	syncer    syncer
	collector collector

	snapshots struct {
		sync.Mutex
		open list.List // of *snapshot, the oldest first
	}

	running  sync.WaitGroup
	stopping context.Context
	stop     context.CancelFunc
}

// lock is a mutex whose holder may wait for the disk. It is a channel because the virtual time of testing/synctest does
// not advance while a goroutine waits for a sync.Mutex.
type lock chan struct{}

func newLock() lock { return make(lock, 1) }

func (l lock) Lock() { l <- struct{}{} }

func (l lock) Unlock() { <-l }

// fileSet holds the files of one history. Batch.DeleteKind starts a new set, and earlier snapshots keep the old one.
type fileSet struct {
	// list is in ascending key order, and is replaced instead of modified. The files' key ranges do not overlap.
	list atomic.Pointer[[]*file]
	// end is the highest key that was appended, or nil.
	end atomic.Pointer[[]byte]
}

func newFileSet(files []*file) *fileSet {
	var end []byte
	if len(files) > 0 {
		end = files[len(files)-1].Extent().Last
	}

	s := &fileSet{}
	s.list.Store(&files)
	s.end.Store(&end)
	return s
}

func (s *fileSet) files() []*file { return *s.list.Load() }

// from returns the first file that has a key at or after the given key, or nil.
func (s *fileSet) from(key []byte) *file {
	files := s.files()
	i := sort.Search(len(files), func(i int) bool { return bytes.Compare(files[i].Extent().Last, key) >= 0 })
	if i == len(files) {
		return nil
	}
	return files[i]
}

// covering returns the file whose key range contains key, or nil. The row may be in Pebble nevertheless.
func (s *fileSet) covering(key []byte) *file {
	if len(key) == 0 || key[0] != engine.ValueKind {
		return nil
	}

	f := s.from(key)
	if f == nil || bytes.Compare(key, f.Extent().First) < 0 {
		return nil
	}
	return f
}

// file is a value file of the database.
type file struct {
	*valuefile.File

	// values.committing guards these fields.
	dead         int64  // the size of the deleted records
	lastDeletion uint64 // values.commits at the last deletion

	garbage garbage // guarded by collector.working
}

// rowKey returns the key of the row that describes f.
func (f *file) rowKey() []byte { return binary.BigEndian.AppendUint64([]byte{fileKind}, f.Number) }

// rowValue returns the content of that row.
func (f *file) rowValue() []byte {
	extent := f.Extent()
	b := make([]byte, 0, 32+len(extent.First)+len(extent.Last))
	b = binary.AppendUvarint(b, uint64(extent.Records))
	b = binary.AppendUvarint(b, uint64(extent.Bytes))
	b = binary.AppendUvarint(b, uint64(f.dead))
	b = codec.AppendBytes(b, extent.First)
	return codec.AppendBytes(b, extent.Last)
}

func (v *values) decodeFileRow(key, value []byte) (*file, error) {
	d := codec.NewDecoder(bytes.Clone(value))
	extent := valuefile.Extent{Records: int(d.Uvarint()), Bytes: int64(d.Uvarint())}
	dead := int64(d.Uvarint())
	extent.First = d.Bytes()
	extent.Last = d.Bytes()

	if len(key) != 9 || !d.Done() || extent.Records < 1 || extent.Bytes < int64(extent.Records) {
		return nil, fmt.Errorf("row %x of a value file: %w", key, engine.ErrCorrupt)
	}
	number := binary.BigEndian.Uint64(key[1:])
	return &file{File: valuefile.NewFile(v.opts.FS, v.dir, number, extent), dead: dead}, nil
}

// valueFileShare returns how many of the open files are value files. Pebble gets the others.
func valueFileShare(o Options) int {
	all := cmp.Or(o.OpenFiles, defaultOpenFiles)
	return max(min(all/2, all-pebbleMinOpenFiles), minOpenValueFiles)
}

// newValues returns the value files of the database in dir, which is not open yet.
func newValues(o Options, dir string, onCorruption func(error)) *values {
	v := &values{
		opts:         o,
		dir:          dir,
		onCorruption: onCorruption,
		fileBytes:    memTablesPerFile * int64(o.MemTableBytes),
		committing:   newLock(),
		syncer:       syncer{syncing: newLock(), wake: make(chan struct{}, 1)},
		collector:    collector{working: newLock(), wake: make(chan struct{}, 1)},
	}
	if reserve := int64(o.DiskFull.ReserveBytes); reserve > 0 {
		v.fileBytes = min(v.fileBytes, reserve/filesPerReserve)
	}

	v.cache.FS = newRetryFS(o.FS, o.DiskFull, o.Work)
	v.cache.MaxFiles = valueFileShare(o)
	v.cache.MaxBytes = int(o.BlockCacheBytes / 2)
	v.buffers.New = func() any { return &readBuffer{pool: &v.buffers} }
	v.pending.New = func() any { return new(valuefile.Pending) }
	v.stopping, v.stop = context.WithCancel(context.Background())
	return v
}

// open finds the files that db refers to, and starts the background work. It reads none of the files.
func (v *values) open(db *pebble.DB) error {
	v.db = db
	files, err := v.readFileRows()
	if err != nil {
		return err
	}
	v.set.Store(newFileSet(files))
	if v.opts.ReadOnly {
		return nil
	}

	if err := v.removeUnused(files); err != nil {
		return err
	}
	if v.directory, err = v.opts.FS.OpenDir(v.dir); err != nil {
		return err
	}

	v.running.Go(v.runSyncer)
	v.running.Go(v.runCollector)
	wait.Wake(v.collector.wake)
	return nil
}

// readFileRows returns the database's files in key order, and checks that each is present and long enough.
func (v *values) readFileRows() (files []*file, err error) {
	rows := func(lo, hi []byte) (engine.Iterator, error) {
		return newIter(v.db, &pebble.IterOptions{LowerBound: lo, UpperBound: hi})
	}
	err = engine.EachRow(rows, "the value files", []byte{fileKind}, nil, func(key, value []byte) error {
		f, err := v.decodeFileRow(key, value)
		if err != nil {
			return err
		}
		files = append(files, f)

		info, err := v.opts.FS.Stat(f.Path)
		if err == nil && info.Size() < f.Extent().Bytes {
			err = fmt.Errorf("%s has %d of %d bytes", f.Path, info.Size(), f.Extent().Bytes)
		}
		return err
	})

	slices.SortFunc(files, func(a, b *file) int { return bytes.Compare(a.Extent().First, b.Extent().First) })
	return files, err
}

// removeUnused removes the files that a crash has left behind: new files that no flush has referred to yet, and
// replaced files.
func (v *values) removeUnused(files []*file) error {
	used := map[uint64]bool{}
	for _, f := range files {
		used[f.Number] = true
	}

	numbers, err := valuefile.Numbers(v.opts.FS, v.dir)
	for _, number := range numbers {
		v.lastNumber.Store(number)
		if !used[number] {
			err = errors.Join(err, v.opts.FS.Remove(v.opts.FS.PathJoin(v.dir, valuefile.Name(number))))
		}
	}
	return err
}

// create starts a new file. With steady set, the file passes its data to the disk while it is written.
func (v *values) create(steady bool) (*valuefile.Writer, error) {
	f := valuefile.NewFile(v.opts.FS, v.dir, v.lastNumber.Add(1), valuefile.Extent{})
	out, err := v.opts.FS.Create(f.Path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return nil, err
	}
	if steady {
		out = vfs.NewSyncingFile(out, vfs.SyncingFileOptions{BytesPerSync: syncBytes, NoSyncOnClose: true})
	}

	w, err := valuefile.NewWriter(f, out)
	if err != nil {
		return nil, errors.Join(err, v.cache.Remove(f))
	}
	return w, nil
}

// isFull reports whether a file with this extent takes no more records.
func (v *values) isFull(extent *valuefile.Extent) bool {
	return extent.Bytes >= v.fileBytes || extent.Records >= maxFileRecords
}

// report passes err to onCorruption if it is a corruption error, and returns it.
func (v *values) report(err error) error {
	if errors.Is(err, engine.ErrCorrupt) {
		v.onCorruption(err)
	}
	return err
}

// liveBytes returns the size of the current files.
func (v *values) liveBytes() (bytes int64) {
	for _, f := range v.set.Load().files() {
		bytes += f.Extent().Bytes
	}
	return bytes
}

// memoryBytes returns the memory for the list of files and the cached indexes.
func (v *values) memoryBytes() int64 {
	bytes := v.cache.Bytes()
	for _, f := range v.set.Load().files() {
		bytes += fileOverhead + len(f.Extent().First) + len(f.Extent().Last)
	}
	return int64(bytes)
}

// close closes the database and the files, without syncing them.
func (v *values) close() error {
	v.stop()
	v.running.Wait()
	err := v.db.Close() // a flush may still sync the files until this returns

	v.finishAppending()
	v.syncer.close()
	v.cache.Close()
	if v.directory != nil {
		err = errors.Join(err, v.directory.Close())
	}
	return err
}
