package mvcc

import "raftsman.dev/node/store/engine"

// Batch collects writes on top of the newest snapshot, and reads the state with them. The store reuses one batch.
type Batch struct {
	s     *Store
	state *State
	index indexEdit // the regions of the database, which may have partial batches

	writes     WriteSet
	rows       []byte // the rows of the written versions, one after the other
	values     []separatedValue
	valueBytes int // of the separated values, before compression
	history    history
	attached   attachedKeys
	counts     WriteCounts

	deletionBytes int // memory of the deletions since the last partial batch
	lookup        lookup
	buf           []byte // scratch
}

// WriteCounts are the numbers of a batch's writes.
type WriteCounts struct {
	Puts      uint64
	Deletions uint64
}

// Begin begins a batch, which must be ended. state is a copy of the newest one, and the batch updates it.
func (s *Store) Begin(state *State) *Batch {
	b := &s.batch
	b.End()
	b.state = state
	b.index = s.editIndex()
	b.counts = WriteCounts{}
	return b
}

// End drops all references to the written data, so that it can be garbage collected.
func (b *Batch) End() {
	b.dropWrites()
	b.history.last = eventPosition{}
}

// maxScratchBytes is the largest scratch buffer, in bytes, that a batch keeps for the next one.
const maxScratchBytes = 8 << 20

// dropWrites removes the keys and events from the batch. Their numbers stay.
func (b *Batch) dropWrites() {
	b.lookup.close()
	b.writes.clear()
	b.attached.clear()
	b.history.clear()
	clear(b.values)
	b.values = b.values[:0]
	b.valueBytes = 0
	b.rows = b.rows[:0]
	b.deletionBytes = 0
	if cap(b.rows) > maxScratchBytes {
		b.rows = nil
	}
}

// writeOverhead is about how many bytes a write takes in a batch besides its key and value, with its event
// and its rows. A full batch has fewer than maxReused writes.
const writeOverhead = 640

// Bytes returns about how much memory the writes take.
func (b *Batch) Bytes() int {
	return len(b.rows) + b.valueBytes + writeOverhead*(len(b.writes.list)+len(b.writes.older))
}

// Counts returns the numbers of writes since Begin.
func (b *Batch) Counts() WriteCounts { return b.counts }

// Blocks returns the events since the last partial batch, with all values. The caller may keep the blocks.
func (b *Batch) Blocks() [][]byte { return b.history.all() }

// NewWriteSet returns an empty set for writes that the caller only plans.
func (b *Batch) NewWriteSet() WriteSet { return WriteSet{hash: b.s.opts.Hash} }

// Write adds a key's new version, which replaces previous; version 0 is a deletion. Revisions must not decrease.
func (b *Batch) Write(kv KeyValue, previous Meta) {
	event := b.WriteWithoutHistory(kv, previous)
	b.history.add(&event)
}

// WriteWithoutHistory is Write, but returns the event instead of adding it to the history.
func (b *Batch) WriteWithoutHistory(kv KeyValue, previous Meta) Event {
	b.state.Revision = kv.ModRevision
	b.state.HistorySum += EventSum(&kv)

	event := Event{KV: kv}
	written := kv.Meta()
	b.state.UsedBytes += written.place().rowBytes(kv.Key)
	switch {
	case previous.Version == 0:
	case previous.ModRevision == kv.ModRevision:
		// The transaction deletes a key that it has put, and overwrites that row.
		b.state.UsedBytes -= previous.place().rowBytes(kv.Key)
	default:
		event.SetReplaced(previous)
	}

	if kv.Lease != 0 && kv.Lease != previous.Lease {
		b.attached.add(kv.Lease, kv.Key)
	}

	if event.Deletion() {
		b.counts.Deletions++
	} else {
		b.counts.Puts++
	}

	from := len(b.rows)
	b.rows = AppendStored(b.rows, &kv)
	b.writes.put(pending{
		kv:     kv,
		hash:   b.s.opts.Hash(kv.Key),
		from:   from,
		to:     len(b.rows),
		before: previous,
	})
	return event
}

// AwaitDiskSpace calls Options.MakeRoom for the writes of the batch. An open lookup would keep the tables on disk that
// Reclaim replaces.
func (b *Batch) AwaitDiskSpace() error {
	b.lookup.close()
	return b.s.opts.MakeRoom(b.Bytes())
}

// Stored returns the state of the database, without the writes that the batch still holds.
func (b *Batch) Stored() Reader {
	return Reader{
		r:        b.s.db,
		at:       Latest,
		store:    b.s,
		index:    b.index.root,
		revision: Latest,
	}
}

// Newest returns a key's newest version from the batch, the cache or the database.
func (b *Batch) Newest(key []byte) (Meta, error) {
	hash := b.s.opts.Hash(key)
	if p, ok := b.knownMeta(key, hash); ok {
		return p, nil
	}

	p, err := b.lookup.newestMeta(key)
	if err == nil {
		b.s.cache.put(key, hash, p)
	}
	return p, err
}

// knownMeta returns a key's newest version if the batch or the cache has it.
func (b *Batch) knownMeta(key []byte, hash uint64) (Meta, bool) {
	if p := b.writes.find(key, hash); p != nil {
		return p.kv.Meta(), true
	}
	return b.s.cache.get(key, hash)
}

// VersionAt returns a key's version at a revision, which may be a deletion, or the zero value if there is none. It is
// valid until the next read.
func (b *Batch) VersionAt(key []byte, at Revision) (KeyValue, error) {
	for p := b.writes.find(key, b.s.opts.Hash(key)); p != nil; p = b.writes.replacedBy(p) {
		if p.kv.ModRevision <= at {
			return p.kv, nil
		}
	}
	return b.lookup.find(key, at)
}

// ScanPresent calls f for the live keys in [lo, hi) like Reader.Scan, and also for the batch's own deletions.
func (b *Batch) ScanPresent(lo, hi []byte, f func(*KeyValue) error) error {
	return b.writes.ScanOver(b.Stored().scanLive, lo, hi, f)
}

// ScanAll is ScanPresent with all deletions that GC has not removed. Each of them costs as much as a live key.
func (b *Batch) ScanAll(lo, hi []byte, f func(*KeyValue) error) error {
	return b.writes.ScanOver(b.Stored().scanVersions, lo, hi, f)
}

// Commit writes the batch atomically, with the rows that fill adds. The state is final when fill is called. The caller
// must close the snapshot of the result. After an error the store must be opened again if it HasPartialBatches.
func (b *Batch) Commit(fill func(*engine.Writer)) (*Snapshot, error) {
	b.s.mu.Lock()
	defer b.s.mu.Unlock()

	err := b.writeRowsLocked(func(rows *engine.Writer) {
		b.index.fill(rows)
		fill(rows)
	})
	if err != nil {
		return nil, err
	}

	b.s.partial = false
	return b.s.snapshotLocked(*b.state, b.index.root), nil
}

// writeRowsLocked moves the writes to the database, and updates the regions and both caches.
func (b *Batch) writeRowsLocked(fill func(*engine.Writer)) error {
	touched, err := b.index.addWrites(&b.writes, b.ScanAll)
	if err != nil {
		return err
	}

	stored := b.history.stored()
	rows := b.newRows(stored)
	defer rows.Close()

	b.fillWrites(&rows, stored)
	fill(&rows)
	if err := rows.Commit(); err != nil {
		return err
	}

	// After the commit, because it may fail. Before the next snapshot, whose readers trust the range cache.
	b.s.ranges.update(touched, &b.writes, b.state.Revision)
	b.s.cacheWrites(b)
	return nil
}

// cacheWrites records in memory the keys that the batch has written to the database. Deleted keys are not added,
// because one large deletion would replace all keys that are in use.
func (s *Store) cacheWrites(b *Batch) {
	for i := range b.writes.list {
		p := &b.writes.list[i]
		if p.kv.Version == 0 {
			s.cache.update(p.kv.Key, p.hash, p.kv.Meta())
		} else {
			s.cache.put(p.kv.Key, p.hash, p.kv.Meta())
		}
	}
}

// newRows begins a batch of the engine with room for the rows of b. stored is the history.
func (b *Batch) newRows(stored []block) engine.Writer {
	size := len(b.rows) + 96*(len(b.writes.list)+len(b.writes.older)) + 1024
	for i := range b.values {
		size += len(b.values[i].stored) + 96
	}
	for i := range stored {
		size += len(stored[i].events)
	}
	return engine.Writer{Batch: b.s.db.NewBatch(size)}
}

// fillWrites converts the keys and events to rows, by kind and in key order: the database inserts them fastest in that
// order. stored is the history.
func (b *Batch) fillWrites(rows *engine.Writer, stored []block) {
	setVersion := func(p *pending) {
		b.buf = VersionRow(b.buf[:0], p.kv.Key, p.kv.ModRevision)
		rows.Set(b.buf, b.rows[p.from:p.to])
	}

	order := b.writes.inOrder()
	for _, i := range order {
		setVersion(&b.writes.list[i])
	}
	for i := range b.writes.older {
		setVersion(&b.writes.older[i])
	}

	for i := range b.values {
		v := &b.values[i]
		b.buf = ValueRow(b.buf[:0], v.revision, v.key)
		rows.Set(b.buf, v.stored)
	}

	for i := range stored {
		b.buf = stored[i].last.append(b.buf[:0])
		rows.Set(b.buf, stored[i].events)
		b.state.UsedBytes += blockRowBytes(stored[i].events)
	}

	b.fillAttached(rows, order)
}
