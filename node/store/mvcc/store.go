package mvcc

import (
	"sync/atomic"

	"raftsman.dev/node/invariants"
	"raftsman.dev/node/store/engine"
)

// Options configures a store. All fields but MeasureData are required. They do not affect results, so they may differ
// between members.
type Options struct {
	// CacheSlots is the maximum number of keys in the writer's cache. A write needs the metadata of the key's newest
	// version, and the cache saves reading it from the database.
	CacheSlots int
	// RegionKeys is the number of keys in a new region. It must be at least 2. The key space is divided into contiguous
	// regions, and the store keeps the number of live keys in each. A large range can therefore be counted without
	// visiting all of its keys.
	RegionKeys int
	// RangeCacheBytes limits the memory for caching the live keys and values of frequently read regions.
	RangeCacheBytes int
	// ValueSeparationThreshold is the size, in bytes, from which a value is stored in a separate database row, apart
	// from the key's metadata.
	ValueSeparationThreshold int
	// MayAppend reports whether the batch that is being committed may use engine.Batch.Append for these rows.
	MayAppend func() bool
	// PartialBatchBytes is the approximate memory that uncommitted deletions may take before they are written to the
	// database as a partial batch (see Store).
	PartialBatchBytes int
	// MeasureData enables Snapshot.DataBytes, at the cost of reading the history in Open.
	MeasureData bool
	// Hash is the hash function for in-memory hash tables.
	Hash func(key []byte) uint64
	// MakeRoom waits for disk space. It is called before a partial batch is written, with the batch's approximate size.
	// An error fails the write.
	MakeRoom func(bytes int) error
}

// Store holds the versions of keys in one database. One goroutine, the writer, calls its methods. The writer collects
// changes in the store's only Batch, and each commit of that batch returns a new Snapshot. Any goroutine may read
// snapshots.
//
// One command can delete more keys than fit into memory. The writer then moves deletions to the database ahead of the
// commit, as "partial batches". Readers do not see them, because every snapshot is taken at a commit:
//
//	step                            database       partial   newest
//	commit of revision 6            a b c          false     a b c
//	partial batch deletes a and b   c              true      a b c
//	commit of revision 7 deletes c  empty          false     empty
//
// After a crash in the middle step, Open undoes the partial batch.
type Store struct {
	db         engine.DB
	opts       Options
	pastCounts pastCounts
	ranges     rangeCache

	// Owned by the writer.
	cache         metaCache
	batch         Batch
	overheadBytes int64 // see data_size.go
	// newest is the snapshot of the last commit. The store holds no reference to it, so it may already be released.
	newest  *Snapshot
	partial bool // a partial batch has been written since the last commit
}

// Open opens the store in db, and returns it with its first snapshot. It undoes the partial batches that a crash has
// left behind, and loads the regions. state is the State (the revision and related counters) that the caller stored
// with the last commit.
//
// The caller must close the returned snapshot, and all later snapshots, before it closes the database. Errors come from
// the storage engine.
func Open(db engine.DB, state State, opts Options) (*Store, *Snapshot, error) {
	if err := undoPartialBatches(db, state.Revision); err != nil {
		return nil, nil, err
	}

	s := &Store{db: db, opts: opts, cache: newMetaCache(opts.CacheSlots)}
	s.ranges.hash = opts.Hash
	s.ranges.maxBytes = opts.RangeCacheBytes
	s.batch.s = s
	s.batch.writes.hash = opts.Hash
	s.batch.lookup.open(db)

	index, err := s.loadIndex()
	if err != nil {
		return nil, nil, err
	}
	if err := s.loadOverhead(); err != nil {
		return nil, nil, err
	}

	return s, s.takeSnapshot(state, index), nil
}

// Close frees the caches. The store must not be written afterwards, but its snapshots stay readable.
func (s *Store) Close() {
	s.cache = metaCache{}
	s.ranges.close()
}

// Snapshot is the state after one commit. It is reference-counted: all readers share it, and the last Close releases
// it.
type Snapshot struct {
	store *Store
	rows  engine.Snapshot
	state State
	index *regionTree  // the regions and their key counts at this commit; immutable
	users atomic.Int64 // the number of references

	overheadBytes int64 // see data_size.go
}

// takeSnapshot takes a snapshot of the database, stores it in s.newest, and returns it. The snapshot starts with one
// reference, which belongs to the caller.
func (s *Store) takeSnapshot(state State, index *regionTree) *Snapshot {
	s.newest = &Snapshot{
		store:         s,
		rows:          s.db.NewSnapshot(),
		state:         state,
		index:         index,
		overheadBytes: s.overheadBytes,
	}
	s.newest.users.Store(1)
	invariants.Check(s.checkRangeCache)
	return s.newest
}

// Acquire adds a reference, which the caller must drop with Close. If the last reference has already been dropped, the
// snapshot cannot be revived: Acquire then adds nothing and returns false.
func (s *Snapshot) Acquire() bool {
	for {
		users := s.users.Load()
		if users == 0 {
			return false
		}
		if s.users.CompareAndSwap(users, users+1) {
			return true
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

// Keys returns the number of live keys, which are those that are not deleted. It reads only memory, so it may also be
// called after Close.
func (s *Snapshot) Keys() int64 { return s.index.liveKeys() }

// IndexBytes estimates the memory of the regions. Like Keys, it may be called after Close.
func (s *Snapshot) IndexBytes() int64 { return s.index.memoryBytes() }
