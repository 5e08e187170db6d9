package mvcc

import (
	"sync"
	"sync/atomic"

	"raftsman.dev/node/invariants"
	"raftsman.dev/node/store/engine"
)

// Options configures a store. All fields are required. They do not affect results, so they may differ between members.
type Options struct {
	// CacheSlots is the maximum number of keys whose newest version is cached for writes.
	CacheSlots int
	// RegionKeys is the number of keys in a new region, a key range whose keys are counted together. It must be at
	// least 2.
	RegionKeys int
	// RangeCacheBytes limits the memory for caching the live keys of frequently scanned regions.
	RangeCacheBytes int
	// ValueSeparationThreshold is the smallest value size, in bytes, that is stored in a row of its own.
	ValueSeparationThreshold int
	// PartialBatchBytes is the approximate memory that deletions may take before they are written to the database ahead
	// of their commit, as a partial batch.
	PartialBatchBytes int
	// Hash is the hash function for in-memory hash tables.
	Hash func(key []byte) uint64
	// MakeRoom is called before a partial batch is written, with its approximate size. An error fails the write.
	MakeRoom func(bytes int) error
}

// Store holds the versions of keys in one database. One goroutine, the writer, calls its methods and uses its batch.
// Any goroutine may read its snapshots.
type Store struct {
	db         engine.DB
	opts       Options
	pastCounts pastCounts

	// Owned by the writer.
	cache metaCache
	batch Batch

	// mu serializes key writes and range cache updates. Readers never block on it. Only the writer modifies newest and
	// partial, so the writer may read them without the lock.
	mu      sync.Mutex
	newest  *Snapshot
	partial bool // the database has uncommitted writes that newest does not include
	ranges  rangeCache
}

// Open opens the store in db. It rolls back uncommitted partial batches, and loads the regions. state must be the State
// that was stored with the last commit. The caller must close the returned snapshot, and all later snapshots, before it
// closes the database. Errors come from the engine.
func Open(db engine.DB, state State, opts Options) (*Store, *Snapshot, error) {
	if err := undoPartialBatches(db, state.Revision); err != nil {
		return nil, nil, err
	}

	s := &Store{db: db, opts: opts, cache: newMetaCache(opts.CacheSlots)}
	s.ranges.maxBytes = opts.RangeCacheBytes
	s.batch.s = s
	s.batch.writes.hash = opts.Hash
	s.batch.lookup.open(db)

	index, err := s.loadIndex()
	if err != nil {
		return nil, nil, err
	}
	return s, s.snapshotLocked(state, index), nil
}

// Close frees the writer's cache. The store must not be written afterwards, but its snapshots stay readable.
func (s *Store) Close() { s.cache = metaCache{} }

// Snapshot is the state after one commit. It is reference-counted: all readers share it, and the last Close releases
// it.
type Snapshot struct {
	store *Store
	rows  engine.Snapshot
	state State
	index *regionTree
	users atomic.Int64
}

// snapshotLocked makes the database's present state the newest snapshot.
func (s *Store) snapshotLocked(state State, index *regionTree) *Snapshot {
	s.newest = &Snapshot{store: s, rows: s.db.NewSnapshot(), state: state, index: index}
	s.newest.users.Store(1)
	invariants.Check(s.checkRangeCacheLocked)
	return s.newest
}

// Acquire adds a reference. It returns false if the snapshot has already been released.
func (s *Snapshot) Acquire() bool {
	for {
		n := s.users.Load()
		if n == 0 || s.users.CompareAndSwap(n, n+1) {
			return n > 0
		}
	}
}

// Close drops a reference.
func (s *Snapshot) Close() error {
	if s.users.Add(-1) > 0 {
		return nil
	}
	return s.rows.Close()
}

// Keys returns the number of live keys. It may also be called after Close.
func (s *Snapshot) Keys() int64 { return s.index.liveKeys() }
