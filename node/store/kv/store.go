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

// Options configure a store.
type Options struct {
	// Engine stores the rows. The Pebble options below are then unused. nil is Pebble in the store's directory.
	Engine engine.Engine
	// Versions are the cluster versions that the store opens, imports and applies. Only tests of mixed versions set
	// it. Default version.Supported.
	Versions version.Range
	// FS is Pebble's file system; nil is the operating system's.
	FS vfs.FS
	// MemTableBytes is the size of a memtable, which is what one flush makes durable. Default 16 MiB.
	MemTableBytes uint64
	// BlockCacheBytes is the size of the block cache, without the memtables. The range cache of package mvcc takes up
	// to a quarter as much in addition. Default 64 MiB.
	BlockCacheBytes int64
	// OpenFiles is about how many files Pebble keeps open, at least 74; 0 is Pebble's default of 1000.
	OpenFiles int
	// CacheSlots is the maximum number of keys whose newest version is cached for puts, without the value, at about 96
	// bytes each. The cache grows with the number of keys. Default 1048576.
	CacheSlots int
	// ExportChunkBytes is the approximate size of a chunk of an exported state. The receiver's may differ. Default 256
	// KiB.
	ExportChunkBytes int
	// RegionKeys is the number of keys in a new region, a part of the key space whose keys are counted together (see
	// package mvcc). A region takes about 200 bytes and one key of memory. Members may differ in it. Default 256,
	// for which command.RegionWork is chosen.
	RegionKeys int
	// ValueSeparationThreshold is the smallest value size, in bytes, that is stored in a row of its own. Members may
	// differ in it. Default 512.
	ValueSeparationThreshold int
	// PartialBatchBytes is about how much memory the deletions of ranges and revocations take before their rows are
	// written as a partial batch (see package mvcc). Members may differ in it. Default 4 MiB.
	PartialBatchBytes int
	// RetainHistory keeps compacted history until Store.RetainAfter releases it.
	RetainHistory bool
	// Logger receives Pebble's log messages; nil drops them, except for fatal ones.
	Logger pebble.Logger
	// Hash is the hash function of tables in memory. It influences which keys the cache evicts, and nothing that is
	// stored or returned. nil is a hash with a random seed, so that clients cannot choose colliding keys.
	Hash func(key []byte) uint64
	// OnCorruption is called, on any goroutine, for every damaged file that a read, a flush or a compaction finds. The
	// error matches ErrCorrupt and names the file. The failed read returns an error as well. nil is no
	// notification; see Store.Damage.
	OnCorruption func(error)
	// OnChange is called on the applying goroutine after each batch, and after a switch to another state, as soon as
	// readers can see the change. It must not block. nil is no notification.
	OnChange func(Changes)
	// MakeRoom is called on the applying goroutine before a Loader, or a large deletion, writes about that
	// many bytes. No iterator holds files then, so it may call Flush and Reclaim. Its error fails the write. nil does
	// nothing.
	MakeRoom func(bytes int) error
	// DiskFull configures how Pebble waits while the disk is full or no file descriptor is left.
	DiskFull lsm.DiskFullPolicy
	// BulkLoad tunes Pebble for a Loader; see lsm.Options.
	BulkLoad bool
	// Clock measures time for the metrics; nil measures none. It influences nothing that is stored.
	Clock metrics.Clock
}

func (o *Options) setDefaults() {
	o.FS = cmp.Or(o.FS, vfs.Default)
	o.MemTableBytes = cmp.Or(o.MemTableBytes, 16<<20)
	o.BlockCacheBytes = cmp.Or(o.BlockCacheBytes, 64<<20)
	o.CacheSlots = cmp.Or(o.CacheSlots, 1<<20)
	o.ExportChunkBytes = cmp.Or(o.ExportChunkBytes, 256<<10)
	o.Versions = cmp.Or(o.Versions, version.Supported())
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

// Store is the state machine of one member. Apply, Switch and Close must be called from one goroutine. All other
// methods are safe to call at the same time, unless they say otherwise.
type Store struct {
	dir       string // the store's name in messages
	opts      Options
	published atomic.Pointer[published]
	auth      atomic.Pointer[auth.State]
	metrics   *storeMetrics
	work      *atomic.Uint64

	// Owned by the applying goroutine.
	gen         *generation // nil once the store is closed
	meta        meta
	leaseCounts leaseCounts
	windows     map[uint64]window
	leases      map[int64]Lease
	keys        *mvcc.Store
	batch       batch
	addedEvents int         // by the last Apply
	stateHashes []StateHash // not returned by TakeStateHashes yet

	lastGeneration atomic.Uint64 // highest generation number in use
	retainedAfter  atomic.Int64  // GC keeps the events after this revision
	purgeSteps     atomic.Int64  // commits of GC
}

// Open opens the store in dir, or creates an empty one if there is none. An error that matches ErrCorrupt means that
// the store is damaged, and a version.UnsupportedError that it needs a later release. No error removes any data.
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

	s.batch = batch{s: s, windows: map[uint64]window{}}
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

// begin removes all other generations, once the current one has proved readable.
func (s *Store) begin(gen *generation, named bool) error {
	if !named {
		if err := s.opts.Engine.SetCurrent(gen.number); err != nil {
			return fmt.Errorf("store %s: %w", s.dir, err)
		}
	}
	s.lastGeneration.Store(gen.number)
	return s.opts.Engine.RemoveOthers(gen.number)
}

// adopt reads the state of a generation and makes it the store's current one.
func (s *Store) adopt(gen *generation) error {
	m, err := readMeta(gen.db.NewIter, s.opts.Versions)
	if err != nil {
		return err
	}

	windows, err := readWindows(gen.db)
	if err != nil {
		return err
	}

	leases, err := readLeases(gen.db)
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
		RangeCacheBytes:          int(s.opts.BlockCacheBytes / 4),
		ValueSeparationThreshold: s.opts.ValueSeparationThreshold,
		PartialBatchBytes:        s.opts.PartialBatchBytes,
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
	s.stateHashes = nil
	if m.Index > 0 {
		s.stateHashes = []StateHash{{m.Index, m.StateHash}}
	}

	s.publish(m, snapshot)
	return nil
}

// readMeta reads the applied row. A database without one is new and empty, at revision 1.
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

// Work returns a number that grows while a store on Pebble writes rows or tables, or waits for disk space. Reads do not
// change it.
func (s *Store) Work() uint64 { return s.work.Load() }

// Revision returns the store's revision.
func (s *Store) Revision() Revision { return s.published.Load().meta.Revision }

// Compacted returns the oldest revision that can be read, or -1 before the first compaction, as in etcd.
func (s *Store) Compacted() Revision { return s.published.Load().meta.Compacted }

// OpenToClients reports whether the cluster is open to clients.
func (s *Store) OpenToClients() bool { return s.published.Load().meta.openToClients }

// DurableIndex returns the applied index that would survive a loss of power now. It reads it from the flushed data. It
// returns ErrClosed, ErrCorrupt or an error of the disk.
func (s *Store) DurableIndex() (uint64, error) {
	p, err := s.pin()
	if err != nil {
		return 0, err
	}
	defer p.gen.release()
	m, err := readMeta(p.gen.db.NewDurableIter, s.opts.Versions)
	return m.Index, err
}

// Flush makes everything applied so far durable. It returns ErrClosed or an error of the disk.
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

// Warm reads up to that many bytes of the store's files into the page cache, until ctx ends. Errors: ErrClosed, or
// that of closing a state which a snapshot has replaced meanwhile.
func (s *Store) Warm(ctx context.Context, bytes int64) error {
	p, err := s.pin()
	if err != nil {
		return err
	}

	p.gen.db.Warm(ctx, bytes)
	return p.gen.release()
}

// Close closes the store; later calls return ErrClosed. Entries that were not flushed are applied again from the log at
// the next start. The files stay in use until the last view is closed.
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

// errUnfinished is the error of all writes after a large deletion has failed halfway.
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
