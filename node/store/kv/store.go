package kv

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"math"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"raftsman.dev/node/metrics"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/engine"
	"raftsman.dev/node/store/engine/lsm"
	"raftsman.dev/node/store/mvcc"
	"raftsman.dev/node/version"
)

// Options configures a store. The zero value is valid.
type Options struct {
	// Engine is the storage engine. If it is set, the Pebble options below are unused. The default is Pebble in the
	// store's directory.
	Engine engine.Engine
	// Versions are the cluster versions that the store opens, imports and applies. Only tests of mixed versions set
	// it. Default version.Supported.
	Versions version.Range
	// FS is Pebble's file system; nil is the operating system's.
	FS vfs.FS
	// MemTableBytes is the size of a memtable, and thus the amount of data in one flush. Default 16 MiB.
	MemTableBytes uint64
	// BlockCacheBytes is the size of the block cache, without the memtables. Default 64 MiB.
	BlockCacheBytes int64
	// RangeCacheBytes is the maximum size of the range cache, which holds frequently read keys with their values. See
	// also Store.SweepRangeCache. Default a quarter of BlockCacheBytes.
	RangeCacheBytes int
	// OpenFiles is about how many files the engine keeps open. Default 1000.
	OpenFiles int
	// CacheSlots is the maximum number of keys whose newest version is cached for puts, without the value, at about 96
	// bytes each. The cache grows with the number of keys. Default 1048576.
	CacheSlots int
	// ExportChunkBytes is the approximate size of a snapshot chunk. It need not match the receiver's setting. Default
	// 256 KiB.
	ExportChunkBytes int
	// RegionKeys is the number of keys in a new region, a part of the key space whose keys are counted together (see
	// package mvcc). A region takes about 280 bytes plus one key in memory. It may differ between members. The default
	// is 256, on which command.RegionWork is based.
	RegionKeys int
	// ValueSeparationThreshold is the smallest value size, in bytes, that is stored in a separate row. It may differ
	// between members. Default 512.
	ValueSeparationThreshold int
	// PartialBatchBytes is the approximate memory that range deletions and lease revocations may take before their rows
	// are written ahead of the commit (see package mvcc). It may differ between members. Default 4 MiB.
	PartialBatchBytes int
	// MeasureData enables Store.DataBytes. Open and Switch then read the whole history.
	MeasureData bool
	// RetainHistory keeps compacted history until Store.RetainAfter releases it.
	RetainHistory bool
	// Logger receives Pebble's log messages; nil drops them, except for fatal ones.
	Logger pebble.Logger
	// Hash is the hash function for in-memory hash tables. It affects which keys the cache evicts, but nothing that is
	// stored or returned. The default has a random seed, so that clients cannot choose colliding keys.
	Hash func(key []byte) uint64
	// OnCorruption, if not nil, is called on any goroutine for every corrupt file that a read, a flush or a compaction
	// finds. The error matches ErrCorrupt and includes the file name. The failed read also returns an error. See also
	// Store.Damage.
	OnCorruption func(error)
	// OnChange, if not nil, is called on the applying goroutine after each batch and after a snapshot is installed, as
	// soon as readers can see the change. It must not block.
	OnChange func(Changes)
	// NeedsBlocks, if not nil, is called on the applying goroutine before each batch. If it returns false,
	// Changes.Blocks of that batch is empty.
	NeedsBlocks func() bool
	// MakeRoom, if not nil, is called on the applying goroutine before a Loader or a large deletion writes about the
	// given number of bytes. No iterator pins files at that time, so it may call Flush and Reclaim to free disk space.
	// An error fails the write.
	MakeRoom func(bytes int) error
	// DiskFull configures how Pebble waits while the disk is full or no file descriptor is left.
	DiskFull lsm.DiskFullPolicy
	// BulkLoad tunes Pebble for a Loader; see lsm.Options.
	BulkLoad bool
	// Clock measures time for the metrics. If it is nil, no time is measured. It never affects the stored data.
	Clock metrics.Clock

	// valueFilesFrom is version.ValueFiles, except in tests.
	valueFilesFrom version.Version
}

func (o *Options) setDefaults() {
	o.FS = cmp.Or(o.FS, vfs.Default)
	o.MemTableBytes = cmp.Or(o.MemTableBytes, 16<<20)
	o.BlockCacheBytes = cmp.Or(o.BlockCacheBytes, 64<<20)
	o.RangeCacheBytes = cmp.Or(o.RangeCacheBytes, int(o.BlockCacheBytes/4))
	o.CacheSlots = cmp.Or(o.CacheSlots, 1<<20)
	o.ExportChunkBytes = cmp.Or(o.ExportChunkBytes, 256<<10)
	o.Versions = cmp.Or(o.Versions, version.Supported())
	o.valueFilesFrom = cmp.Or(o.valueFilesFrom, version.ValueFiles)
	o.RegionKeys = cmp.Or(o.RegionKeys, 256)
	o.ValueSeparationThreshold = cmp.Or(o.ValueSeparationThreshold, command.LargeValueBytes)
	o.PartialBatchBytes = cmp.Or(o.PartialBatchBytes, 4<<20)
	o.Logger = cmp.Or[pebble.Logger](o.Logger, discardLogger{})
	if o.Hash == nil {
		seed := maphash.MakeSeed()
		o.Hash = func(key []byte) uint64 { return maphash.Bytes(seed, key) }
	}

	if o.OnCorruption == nil {
		o.OnCorruption = func(error) {}
	}
	if o.OnChange == nil {
		o.OnChange = func(Changes) {}
	}
	if o.MakeRoom == nil {
		o.MakeRoom = func(int) error { return nil }
	}
}

// Store is the state machine of one member. Apply, Switch and Close must be called from a single goroutine, the
// applying goroutine. All other methods are safe for concurrent use, unless documented otherwise.
//
// The data lives in a generation, which is a numbered, reference-counted database. A received snapshot is loaded into a
// new generation, which then replaces the current one. After each commit, the applying goroutine stores the new state
// in published for the other goroutines. They call pin to keep its generation open while they use it.
type Store struct {
	dir       string // the store's name in messages
	opts      Options
	published atomic.Pointer[published]
	auth      atomic.Pointer[auth.State]
	metrics   *storeMetrics
	work      *atomic.Uint64

	// Owned by the applying goroutine.
	gen         *generation // the current database; nil once the store is closed
	meta        meta
	leaseCounts leaseCounts
	// windows records, for each member, which of its commands have been applied, so that duplicates are skipped.
	windows     map[uint64]window
	leases      map[int64]heldLease
	keys        *mvcc.Store
	batch       batch
	addedEvents int         // by the last Apply
	stateHashes []StateHash // not returned by TakeStateHashes yet

	lastGeneration atomic.Uint64 // highest generation number in use
	retainedAfter  atomic.Int64  // garbage collection keeps the events after this revision
	purgeSteps     atomic.Int64  // number of garbage collection commits
	peakLeases     atomic.Int64  // number of leases that the map of leases has grown for; see ShrinkLeases
}

// Open opens the store in dir, or creates an empty store if there is none. The error matches ErrCorrupt if the store is
// corrupt, and is a version.UnsupportedError if the store needs a later release. A failed Open never removes data.
func Open(dir string, opts Options) (*Store, error) {
	opts.setDefaults()
	work := new(atomic.Uint64)
	if opts.Engine == nil {
		opts.Engine = lsm.New(dir, lsm.Options{
			FS:              opts.FS,
			MemTableBytes:   opts.MemTableBytes,
			BlockCacheBytes: opts.BlockCacheBytes,
			OpenFiles:       opts.OpenFiles,
			Logger:          opts.Logger,
			DiskFull:        opts.DiskFull,
			BulkLoad:        opts.BulkLoad,
			Work:            work,
		})
	}

	s := &Store{
		dir:     dir,
		opts:    opts,
		work:    work,
		metrics: newStoreMetrics(opts.Clock),
	}

	if !opts.RetainHistory {
		s.retainedAfter.Store(math.MaxInt64)
	}

	s.batch = batch{s: s, windows: map[uint64]window{}, staged: map[uint64][]byte{}}
	// A new store has no current generation, and starts with generation 1.
	number, exists, err := opts.Engine.Current()
	if err != nil {
		return nil, err
	}

	gen, err := s.openGeneration(max(number, 1), exists)
	if err != nil {
		return nil, err
	}
	if err := s.adopt(gen); err != nil {
		return nil, errors.Join(err, gen.release())
	}
	if err := s.begin(gen, exists); err != nil {
		return nil, errors.Join(err, s.Close())
	}

	return s, nil
}

// begin completes Open after gen has proved readable. It makes gen the current generation (database) on disk unless it
// is already, and removes all other generations.
func (s *Store) begin(gen *generation, isCurrent bool) error {
	if !isCurrent {
		if err := s.opts.Engine.SetCurrent(gen.number); err != nil {
			return fmt.Errorf("store %s: %w", s.dir, err)
		}
	}
	s.lastGeneration.Store(gen.number)
	return s.opts.Engine.RemoveOthers(gen.number)
}

// adopt loads the state from gen, and makes it the store's current state.
func (s *Store) adopt(gen *generation) error {
	m, err := readMeta(gen.db.NewIter, s.opts.Versions)
	if err != nil {
		return err
	}

	windows, err := readWindows(gen.db)
	if err != nil {
		return err
	}

	leases, err := readLeasesAs(gen.db, hold)
	if err != nil {
		return err
	}

	users, err := readAuth(gen.db)
	if err != nil {
		return err
	}

	keys, snapshot, err := mvcc.Open(gen.db, m.State, mvcc.Options{
		CacheSlots:               s.opts.CacheSlots,
		RegionKeys:               s.opts.RegionKeys,
		RangeCacheBytes:          s.opts.RangeCacheBytes,
		ValueSeparationThreshold: s.opts.ValueSeparationThreshold,
		MayAppend:                func() bool { return s.batch.meta.version >= s.opts.valueFilesFrom },
		PartialBatchBytes:        s.opts.PartialBatchBytes,
		MeasureData:              s.opts.MeasureData,
		Hash:                     s.opts.Hash,
		MakeRoom:                 s.opts.MakeRoom,
	})
	if err != nil {
		return err
	}

	if s.keys != nil {
		s.keys.Close()
	}
	s.auth.Store(users)
	s.keys = keys
	s.gen = gen
	s.leaseCounts = countLeases(leases)
	s.windows = windows
	s.leases = leases
	s.peakLeases.Store(int64(len(leases)))
	s.stateHashes = nil
	if m.Index > 0 {
		s.stateHashes = []StateHash{{m.Index, m.StateHash}}
	}

	s.publish(m, snapshot)
	return nil
}

// readMeta reads the row with the applied index, which is the only row from rowApplied up to rowOrigin. A database
// without that row is new and empty, at revision 1.
func readMeta(newIter func(lo, hi []byte) (engine.Iterator, error), supported version.Range) (meta, error) {
	m := newMeta()
	err := engine.EachRow(newIter, "the applied row", rowApplied(), rowOrigin(), func(_, value []byte) (err error) {
		m, err = decodeMeta(value, supported)
		return err
	})
	return m, err
}

func readWindows(r engine.Reader) (map[uint64]window, error) {
	windows := map[uint64]window{}
	err := engine.EachRowOfKind(r, "the deduplication windows", prefixWindow, func(key, value []byte) error {
		origin, w, err := decodeWindowRow(key, value)
		windows[origin] = w
		return err
	})
	return windows, err
}

// Applied returns the store's position in the log.
func (s *Store) Applied() Applied { return s.published.Load().meta.Applied }

// Work returns a progress counter. It increases while a Pebble store writes rows or tables, or waits for disk space.
// Reads do not change it.
func (s *Store) Work() uint64 { return s.work.Load() }

// Revision returns the store's revision.
func (s *Store) Revision() Revision { return s.published.Load().meta.Revision }

// Compacted returns the oldest revision that can be read, or -1 before the first compaction, as in etcd.
func (s *Store) Compacted() Revision { return s.published.Load().meta.Compacted }

// OpenToClients reports whether the cluster is open to clients.
func (s *Store) OpenToClients() bool { return s.published.Load().meta.openToClients }

// DurableIndex returns the applied index that would survive a power loss now, which it reads from the flushed data. It
// returns ErrClosed, ErrCorrupt or an I/O error.
func (s *Store) DurableIndex() (uint64, error) {
	p, err := s.pin()
	if err != nil {
		return 0, err
	}
	defer p.gen.release()
	m, err := readMeta(p.gen.db.NewDurableIter, s.opts.Versions)
	return m.Index, err
}

// Flush makes everything applied so far durable. It returns ErrClosed or an I/O error.
func (s *Store) Flush() error {
	p, err := s.pin()
	if err != nil {
		return err
	}
	defer p.gen.release()
	return p.gen.db.Flush()
}

// Size returns the database's size on disk in bytes, or 0 once the store is closed.
func (s *Store) Size() int64 {
	p, err := s.pin()
	if err != nil {
		return 0
	}
	defer p.gen.release()
	return p.gen.db.Size()
}

// Warm reads up to the given number of bytes of the store's files into the page cache, and stops when ctx is done. It
// returns ErrClosed, or the error from closing the database if a snapshot has replaced it in the meantime.
func (s *Store) Warm(ctx context.Context, bytes int64) error {
	p, err := s.pin()
	if err != nil {
		return err
	}

	p.gen.db.Warm(ctx, bytes)
	return p.gen.release()
}

// Close closes the store, after which other methods return ErrClosed. Entries that were not flushed are replayed from
// the log at the next start. The files stay in use until the last view is closed.
func (s *Store) Close() error {
	gen := s.gen
	if gen == nil {
		return nil
	}
	s.gen = nil
	s.publish(s.meta, nil)
	return gen.release()
}

// discardLogger drops Pebble's log messages, except for fatal ones.
type discardLogger struct{}

func (discardLogger) Infof(string, ...any)  {}
func (discardLogger) Errorf(string, ...any) {}

func (discardLogger) Fatalf(format string, args ...any) {
	panic(fmt.Sprintf("store: "+format, args...))
}

// errUnfinished is returned by all writes after a large deletion has failed halfway.
var errUnfinished = errors.New("an earlier error has interrupted a large deletion: restart the member")

// checkWritable returns ErrClosed or errUnfinished unless a batch may begin.
func (s *Store) checkWritable() error {
	switch {
	case s.gen == nil:
		return ErrClosed
	case s.keys.HasPartialBatches():
		return errUnfinished
	}
	return nil
}
