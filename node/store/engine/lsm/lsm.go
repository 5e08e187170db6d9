package lsm

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"sync/atomic"
	"syscall"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/vfs"

	"raftsman.dev/node/store/engine"
)

// Format is Pebble's on-disk format version. It is pinned rather than set to the newest version, because the previous
// Raftsman release must be able to read the files as long as the store's layout version is the same.
const Format = pebble.FormatValueSeparation

// Options configures the engine. FS, MemTableBytes, BlockCacheBytes and Logger are required.
type Options struct {
	FS vfs.FS
	// MemTableBytes is the size of a memtable, and thus the amount of data in one flush.
	MemTableBytes uint64
	// BlockCacheBytes is the maximum size of the block cache, not counting the memtables. However, during heavy writes
	// the cache and the memtables together may always take eight times MemTableBytes.
	BlockCacheBytes int64
	// OpenFiles is about how many files a database keeps open; the default is 1000.
	OpenFiles int
	Logger    pebble.Logger
	// DiskFull configures waiting while the disk is full or no file descriptor is left; the zero value does not wait.
	DiskFull DiskFullPolicy
	// Work, if not nil, is a progress counter that is incremented for each batch. If DiskFull.Wait is set, it is also
	// incremented for each table write and each wait.
	Work *atomic.Uint64
	// BulkLoad makes flushes write larger tables. Use it only for a database that has no clients yet.
	BulkLoad bool
	// ReadOnly opens databases for reading only and changes nothing on disk. It is for tools.
	ReadOnly bool
}

// Engine stores generations in one directory. A generation is a numbered Pebble database that holds the store's whole
// content.
type Engine struct {
	dir  string
	opts Options
}

var _ engine.Engine = (*Engine)(nil)

// New returns the engine for a directory. It does not access the disk.
func New(dir string, opts Options) *Engine {
	if opts.Work == nil {
		opts.Work = new(atomic.Uint64)
	}
	return &Engine{dir: dir, opts: opts}
}

func (e *Engine) path(name string) string { return e.opts.FS.PathJoin(e.dir, name) }

// Open opens the Pebble database of a generation. The error matches engine.ErrCorrupt unless the operating system
// reports another cause.
func (e *Engine) Open(number uint64, exists bool, onCorruption func(error)) (engine.DB, error) {
	dir := e.path(generationName(number))
	if err := checkManifest(e.opts.FS, dir); err != nil {
		return nil, err
	}

	cache := newBlockCache(e.opts)
	values := newValues(e.opts, dir, onCorruption)
	options := e.options(onCorruption)
	options.FS = e.tableFS(valuesFirstFS{e.opts.FS, values})
	options.EventListener.FlushBegin = cache.grow
	options.Cache = cache.Cache
	options.ErrorIfNotExists = exists
	options.ReadOnly = e.opts.ReadOnly
	p, err := pebble.Open(dir, options)
	if err == nil {
		if err = values.open(p); err != nil {
			err = errors.Join(err, values.close())
		}
	}
	if err != nil {
		cache.close()
		return nil, fmt.Errorf("open the store's database in %s: %w", dir, openError(err))
	}

	sizes := &sizeMeter{db: p}
	sizes.measure()
	return db{
		DB:     p,
		number: number,
		e:      e,
		closed: new(closedSnapshots),
		values: values,
		cache:  cache,
		index:  new(indexSize),
		sizes:  sizes,
	}, nil
}

// level0Tables is the number of tables at which level 0 is compacted even if they do not overlap. Pebble's default of
// 500 would accumulate a gigabyte for a single compaction.
const level0Tables = 64

// A level 0 compaction rewrites most of the level below, however little data it adds. It therefore waits for as many
// flushes as add up to level0Bytes, within the bounds below. The upper bound is needed because a read has to search the
// tables of each flush. For example, it waits for 3 flushes of 8 MiB, but only for 6 flushes of 1 MiB.
// Waiting for more flushes hardly speeds up puts, and slows gets down by 8%.
const (
	level0Bytes      = 24 << 20
	minLevel0Flushes = 2
	maxLevel0Flushes = 6
)

// thresholdPerFlush is what each overlapping flush counts towards Pebble's L0CompactionThreshold.
const thresholdPerFlush = 2

// level0Threshold returns the L0CompactionThreshold with which the flushes in level 0 add up to about the given bytes.
func level0Threshold(bytes, memTableBytes uint64) int {
	flushes := bytes / max(memTableBytes, 1)
	return thresholdPerFlush * int(min(max(flushes, minLevel0Flushes), maxLevel0Flushes))
}

// manifestsPerMemTable sets the size at which Pebble rotates its manifest: MemTableBytes/manifestsPerMemTable.
//
// While Pebble opens a database, it keeps every table that the manifest has ever listed in memory, which takes several
// times the manifest's size. With Pebble's default of 128 MiB, a small member that had written tens of gigabytes since
// its last start would run out of memory on restart. A large database does not rotate too often, because Pebble also
// waits until the manifest has recorded as many changes as there are tables.
const manifestsPerMemTable = 16

// options returns the Pebble options that all databases share.
//
// Flushes and compactions do not pause for client writes. That would save CPU time, but large values would fill the
// disk. The following make no measurable difference, so they are left out: other sizes for the tables and the base
// level, syncing a table every 128 KiB, POSIX_FADV_SEQUENTIAL, and a different memtable size on each member to stagger
// the flushes.
func (e *Engine) options(onCorruption func(error)) *pebble.Options {
	options := &pebble.Options{
		FS:                          e.tableFS(e.opts.FS),
		Comparer:                    newComparer(),
		DisableWAL:                  true,
		MemTableSize:                e.opts.MemTableBytes,
		MaxManifestFileSize:         int64(e.opts.MemTableBytes / manifestsPerMemTable),
		MaxOpenFiles:                cmp.Or(e.opts.OpenFiles, defaultOpenFiles) - valueFileShare(e.opts),
		MemTableStopWritesThreshold: 4,
		L0CompactionThreshold:       level0Threshold(level0Bytes, e.opts.MemTableBytes),
		L0CompactionFileThreshold:   level0Tables,
		L0StopWritesThreshold:       24,
		FormatMajorVersion:          Format,
		Logger:                      e.opts.Logger,
		EventListener:               e.listener(onCorruption),
	}

	// A bloom filter avoids most reads of tables that do not contain the key. An index that fits in one block saves a
	// lookup for each read. The block is not larger because, with long keys, Pebble allocates 16 index blocks to write
	// a table.
	options.Levels[0] = pebble.LevelOptions{FilterPolicy: bloom.FilterPolicy(10), IndexBlockSize: 64 << 10}
	// The store compresses large values itself, once. Pebble would do that again at every compaction.
	options.ApplyCompressionSettings(func() pebble.DBCompressionSettings { return pebble.DBCompressionNone })
	// Pebble's value separation stays off, because Pebble v2.1.7 does not report a damaged blob file, and panics at a
	// bad footer. Its blob files also need the block cache and a second lookup, which the value files avoid.
	options.Experimental.SpanPolicyFunc = splitByKind
	e.opts.DiskFull.limitTables(options)
	if e.opts.BulkLoad {
		e.enlargeFlushedTables(options)
	}
	return options
}

// tableFS returns the file system that Pebble uses on top of fs.
func (e *Engine) tableFS(fs vfs.FS) vfs.FS {
	return newRetryFS(bufferedFS{orderedFS{fs}}, e.opts.DiskFull, e.opts.Work)
}

// enlargeFlushedTables lets a flush write a single table for each kind of row. Pebble syncs each table before it starts
// the next, and with the default table size these syncs take a third of the time of a restore.
//
// A level 0 compaction must still fit into DiskFull.ReserveBytes, the free disk space that is kept for compactions.
// Level 0 therefore holds fewer of these tables, and a small volume keeps small tables.
func (e *Engine) enlargeFlushedTables(o *pebble.Options) {
	const tables = level0Tables / 4
	table := int64(min(e.opts.MemTableBytes, e.opts.DiskFull.ReserveBytes/tables))
	if table <= defaultTableBytes {
		return
	}

	o.L0CompactionFileThreshold = min(o.L0CompactionFileThreshold, tables)
	o.TargetFileSizes[0] = table
	o.TargetFileSizes[1] = 2 * defaultTableBytes // the lower levels keep their default sizes
}

// newComparer returns Pebble's default comparer, with engine.Split defining the key prefixes, which the bloom filters
// contain. The key of a versioned row is a prefix that ends with engine.PrefixEnd ("\x00\x01"), followed by the
// version. For any other row, the whole key is the prefix.
func newComparer() *pebble.Comparer {
	c := *pebble.DefaultComparer
	c.Split = engine.Split
	c.ImmediateSuccessor = nextPrefix
	return &c
}

// nextPrefix appends the smallest prefix that is greater than the given one. That is normally the prefix followed by a
// zero byte.
func nextPrefix(dst, prefix []byte) []byte {
	dst = append(append(dst, prefix...), 0)
	if engine.Split(dst[len(dst)-len(prefix)-1:]) > len(prefix) {
		return dst
	}

	// The prefix ends with engine.PrefixEnd, so the zero byte would count as a version of the same prefix. Increment
	// the last byte instead: "ka\x00\x01" is followed by "ka\x00\x02".
	dst = dst[:len(dst)-1]
	dst[len(dst)-1]++
	return dst
}

// splitByKind ends a table whenever the first key byte, the row's kind, changes. Because a table never mixes kinds, a
// compaction can process one kind alone. For level 0, Pebble still adds adjacent tables that overlap nothing below, as
// long as the compaction does not become too large.
func splitByKind(start []byte) (pebble.SpanPolicy, []byte, error) {
	// Keep values in the same blocks as their keys, where Pebble reports corruption with the file name.
	policy := pebble.SpanPolicy{DisableValueSeparationBySuffix: true}
	if len(start) == 0 || start[0] == 0xff {
		return policy, nil, nil
	}
	return policy, []byte{start[0] + 1}, nil
}

// openError marks a failure to open the database as engine.ErrCorrupt, unless the operating system reports another
// cause, such as a held lock, a missing permission or a full disk. In those cases the data may be intact.
func openError(err error) error {
	var errno syscall.Errno
	if errors.As(err, &errno) && errno != syscall.ENOENT {
		return err
	}
	return errors.Join(err, engine.ErrCorrupt)
}

// markCorruption makes Pebble's corruption errors match engine.ErrCorrupt, and adds the file name. It returns nil and
// other errors unchanged.
func markCorruption(err error) error {
	if err == nil {
		return nil
	}
	if info := pebble.ExtractDataCorruptionInfo(err); info != nil {
		return damagedFile(info.Path, info.Details)
	}
	if pebble.IsCorruptionError(err) {
		return errors.Join(err, engine.ErrCorrupt)
	}
	return err
}

// db is an open generation.
type db struct {
	*pebble.DB
	number uint64
	e      *Engine
	closed *closedSnapshots
	values *values
	cache  *blockCache
	index  *indexSize
	sizes  *sizeMeter
}

func (d db) tablePath(number uint64) string {
	return d.e.opts.FS.PathJoin(d.e.path(generationName(d.number)), fmt.Sprintf("%06d.sst", number))
}

// The types below consist of one pointer each, so converting them to an interface does not allocate.
type (
	iterator struct{ *pebble.Iterator }
	finder   struct{ *pebble.Iterator }
)

func get(r pebble.Reader, key []byte) ([]byte, io.Closer, error) {
	v, closer, err := r.Get(key)
	if err == nil && isMarker(key, v) {
		return nil, nil, closer.Close()
	}
	if err == nil {
		return v, closer, nil
	}
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, nil, nil
	}
	return nil, nil, markCorruption(err)
}

func newIter(r pebble.Reader, o *pebble.IterOptions) (engine.Iterator, error) {
	it, err := r.NewIter(o)
	if err != nil {
		return nil, markCorruption(err)
	}
	return iterator{it}, nil
}

// newFinder uses an iterator that also checks the bloom filters of the lowest level. Otherwise it would read a block of
// that level to find that a key is missing.
func newFinder(r pebble.Reader) (engine.Finder, error) {
	it, err := r.NewIter(&pebble.IterOptions{
		LowerBound:   []byte{engine.VersionedKind},
		UpperBound:   []byte{engine.VersionedKind + 1},
		UseL6Filters: true,
	})
	if err != nil {
		return nil, markCorruption(err)
	}
	return finder{it}, nil
}

func (d db) Get(key []byte) ([]byte, io.Closer, error) {
	return d.values.get(d.DB, d.values.set.Load(), key)
}

func (d db) NewIter(lo, hi []byte) (engine.Iterator, error) {
	if !needsFiles(hi) {
		return newIter(d.DB, &pebble.IterOptions{LowerBound: lo, UpperBound: hi})
	}

	// Only an open snapshot keeps the collector from dropping the iterator's values.
	s := d.newSnapshot()
	it, err := s.newMergedIter(lo, hi, s.Close)
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return it, nil
}

func (d db) NewDurableIter(lo, hi []byte) (engine.Iterator, error) {
	return newIter(d.DB, &pebble.IterOptions{LowerBound: lo, UpperBound: hi, OnlyReadGuaranteedDurable: true})
}

func (d db) NewSnapshot() engine.Snapshot { return d.newSnapshot() }

func (d db) Close() error {
	defer d.cache.close()

	d.closed.release()
	d.sizes.calls.Wait()
	return d.values.close()
}

func (d db) NewFinder() (engine.Finder, error) { return newFinder(d.DB) }

func (d db) NewBatch(size int) engine.Batch {
	d.e.opts.Work.Add(1)
	return &batch{Batch: d.NewBatchWithSize(size), values: d.values, sizes: d.sizes}
}

func (d db) NewLoader() engine.Loader { return newLoader(d) }

func (i iterator) Seek(key []byte) bool { return i.SeekGE(key) }

func (f finder) Find(key []byte) (found, value []byte, err error) {
	if !f.SeekPrefixGE(key) {
		return nil, nil, markCorruption(f.Error())
	}
	if value, err = f.ValueAndErr(); err != nil {
		return nil, nil, markCorruption(err)
	}
	return f.Key(), value, nil
}

func (i iterator) Error() error { return markCorruption(i.Iterator.Error()) }

func isNotExist(err error) bool { return errors.Is(err, fs.ErrNotExist) }
