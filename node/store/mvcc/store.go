package mvcc

import (
	"sync"
	"sync/atomic"

	"raftsman.dev/node/invariants"
	"raftsman.dev/node/store/engine"
)

// Options configure a store. All are required. No result depends on any of them, so members may differ.
type Options struct {
	// CacheSlots is the maximum number of keys whose newest version is cached for writes.
	CacheSlots int
	// RegionKeys is the number of keys in a new region, at least 2.
	RegionKeys int
	// RangeCacheBytes bounds the memory of the regions whose live keys are cached.
	RangeCacheBytes int
	// ValueSeparationThreshold is the smallest value size, in bytes, that is stored in a row of its own.
	ValueSeparationThreshold int
	// PartialBatchBytes is about how much memory deletions take before they are written as a partial batch.
	PartialBatchBytes int
	// Hash is the hash function of tables in memory.
	Hash func(key []byte) uint64
	// MakeRoom is called before a partial batch writes about that many bytes. Its error fails the write.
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

	// mu orders the writes of keys and the changes of the range cache. Readers never wait for it. Only the writer
	// changes newest and partial, so it reads them without the lock.
	mu      sync.Mutex
	newest  *Snapshot
	partial bool // the database is ahead of newest
	ranges  rangeCache
}

// Open undoes partial batches and reads the regions. state is the one that was stored with the last commit. The caller
// must close the snapshot, and all others, before the database. Errors come from the engine.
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

// Close ends the writing, and frees the writer's cache. Snapshots stay readable.
func (s *Store) Close() { s.cache = metaCache{} }

// Snapshot is the state after one commit. All its readers share it, and the last Close releases it.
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

// Acquire adds a user, unless the last one has closed the snapshot.
func (s *Snapshot) Acquire() bool {
	for {
		n := s.users.Load()
		if n == 0 || s.users.CompareAndSwap(n, n+1) {
			return n > 0
		}
	}
}

// Close removes a user.
func (s *Snapshot) Close() error {
	if s.users.Add(-1) > 0 {
		return nil
	}
	return s.rows.Close()
}

// Keys returns the number of live keys. It may also be called after Close.
func (s *Snapshot) Keys() int64 { return s.index.liveKeys() }
