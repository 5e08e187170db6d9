package kv

import (
	"bytes"
	"slices"

	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/engine"
	"raftsman.dev/node/store/kv/rangecount"
)

// batch collects the writes of an apply batch, on top of the database. The store reuses one batch.
type batch struct {
	s           *Store
	meta        meta
	writes      writeSet
	rows        []byte // the rows of the written versions, one after the other
	values      []separatedValue
	valueBytes  int               // of the separated values, before compression
	history     history           // the events
	windows     map[uint64]window // the deduplication windows that it has changed, by origin
	leases      leaseChanges
	leaseCounts leaseCounts // its changes to the store's
	auth        *auth.State
	origin      *Origin // set if the batch begins a new cluster
	stateHashes []StateHash
	answerBytes int // bytes of the responses to its entries
	lookup      *lookup
	planner     planner // of the current transaction
	row, buf    []byte  // scratch

	pieceBytes int // memory of the deletions that count towards the next piece; see makeRoom
}

// begin resets the batch to the store's current state.
func (b *batch) begin() {
	b.meta, b.auth = b.s.meta, b.s.Auth()
	b.leaseCounts = leaseCounts{}
	b.end()
	b.history.events = 0
	b.lookup.open(b.s.gen.db)
}

// maxScratchBytes is the largest scratch buffer, in bytes, that a batch keeps for the next one.
const maxScratchBytes = 8 << 20

// end drops all references to the entries' data, so that it can be garbage collected.
func (b *batch) end() {
	b.dropWrites()
	b.leases.clear()
	clear(b.windows)
	b.writes.counts = writeCounts{}
	b.history.last = eventPosition{}
	b.stateHashes = b.stateHashes[:0]
	b.answerBytes = 0
	b.origin = nil
}

// dropWrites removes the keys and events from the batch. Their numbers stay.
func (b *batch) dropWrites() {
	b.lookup.close()
	b.writes.clear()
	b.leases.clearAttached()
	b.history.clear()
	clear(b.values)
	b.values = b.values[:0]
	b.valueBytes = 0
	b.rows = b.rows[:0]
	b.pieceBytes = 0
	if cap(b.rows) > maxScratchBytes {
		b.rows = nil
	}
}

func (b *batch) hash(key []byte) uint64 { return b.s.opts.Hash(key) }

// maxBatchBytes is about how many bytes the writes and responses of a batch may take before it ends after the current
// entry. A command can write and return far more than the size of its entry: its values may be compressed, and it may
// keep a value, delete a range, and read.
const maxBatchBytes = 4 << 20

// full reports whether the batch must end. Pieces end it, because readers see no change until it commits.
func (b *batch) full() bool { return b.bytes() >= maxBatchBytes || b.s.uncommitted != nil }

// bytes returns about how many bytes the writes and responses of the batch take.
func (b *batch) bytes() int {
	return len(b.rows) + b.valueBytes + writeOverhead*(len(b.writes.list)+len(b.writes.older)) + b.answerBytes
}

// writeOverhead is about how many bytes a write takes in a batch besides its key and value, with its event
// and its rows. A full batch has fewer than maxReused writes.
const writeOverhead = 640

// write adds a key's new version, which replaces previous; version 0 is a deletion.
func (b *batch) write(kv KeyValue, hash uint64, previous keyMeta) {
	event := b.writeWithoutHistory(kv, hash, previous)
	b.history.add(&event)
}

// writeWithoutHistory is write, but returns the event instead of adding it to the history.
func (b *batch) writeWithoutHistory(kv KeyValue, hash uint64, previous keyMeta) Event {
	b.meta.hashKey(&b.buf, &kv)
	b.meta.historySum += EventSum(&kv)

	event := Event{KV: kv}
	written := kv.keyMeta()
	b.meta.usedBytes += written.place().rowBytes(kv.Key)
	switch {
	case previous.version == 0:
	case previous.mod == kv.ModRevision: // the transaction deletes a key that it has put, and overwrites that row
		b.meta.usedBytes -= previous.place().rowBytes(kv.Key)
	default:
		event.replaced = previous.place()
	}

	if kv.Lease != 0 && kv.Lease != previous.lease {
		b.leases.attach(kv.Lease, kv.Key)
	}

	from := len(b.rows)
	b.rows = appendStored(b.rows, &kv)
	b.writes.counts.add(kv.Version)
	b.writes.put(pending{
		kv:     kv,
		hash:   hash,
		from:   from,
		to:     len(b.rows),
		before: previous,
	})
	return event
}

// awaitDiskSpace calls Options.MakeRoom for the writes of the batch. An open lookup would keep the tables on disk that
// Reclaim replaces.
func (b *batch) awaitDiskSpace() error {
	b.lookup.close()
	return b.s.opts.MakeRoom(b.bytes())
}

// stored returns the state of the database, without the batch's own writes.
func (b *batch) stored() storedState { return storedState{r: b.s.gen.db, at: latest} }

// newestMeta returns a key's newest version from the batch, the cache or the database.
func (b *batch) newestMeta(key []byte, hash uint64) (keyMeta, error) {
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
func (b *batch) knownMeta(key []byte, hash uint64) (keyMeta, bool) {
	if p := b.writes.find(key, hash); p != nil {
		return p.kv.keyMeta(), true
	}
	return b.s.cache.get(key, hash)
}

// versionAt is findVersion with the batch's own writes.
func (b *batch) versionAt(key []byte, at Revision) (KeyValue, error) {
	for p := b.writes.find(key, b.hash(key)); p != nil; p = b.writes.replacedBy(p) {
		if p.kv.ModRevision <= at {
			return p.kv, nil
		}
	}
	return b.lookup.find(key, at)
}

// scanVersions is storedState.scanVersions with the batch's own writes.
func (b *batch) scanVersions(lo, hi []byte, f func(*KeyValue) error) error {
	return b.writes.scanOver(b.stored().scanVersions, lo, hi, f)
}

// rowWriter adds rows to a batch of the engine. It keeps the first error, which commit returns.
type rowWriter struct {
	engine.Batch
	err error
}

func (w *rowWriter) set(key, value []byte) { w.setOrDelete(key, value, true) }

func (w *rowWriter) delete(key []byte) { w.setOrDelete(key, nil, false) }

// deleteSized is delete for a row whose value has that many bytes.
func (w *rowWriter) deleteSized(key []byte, valueBytes int) {
	if w.err == nil {
		w.err = w.DeleteSized(key, valueBytes)
	}
}

// setOrDelete writes a row if present is true, and deletes it otherwise.
func (w *rowWriter) setOrDelete(key, value []byte, present bool) {
	switch {
	case w.err != nil:
	case present:
		w.err = w.Set(key, value)
	default:
		w.err = w.Delete(key)
	}
}

// commit commits the rows, unless one of them has failed.
func (w *rowWriter) commit() error {
	if w.err != nil {
		return w.err
	}
	return w.Commit()
}

// newRows begins a batch of the engine with room for the rows of b. stored is the history.
func (b *batch) newRows(stored []block) rowWriter {
	size := len(b.rows) + 96*(len(b.writes.list)+len(b.writes.older)) + 1024
	for i := range b.values {
		size += len(b.values[i].stored) + 96
	}
	for i := range stored {
		size += len(stored[i].events)
	}
	return rowWriter{Batch: b.s.gen.db.NewBatch(size)}
}

// fillWrites converts the keys and events to rows, by kind and in key order: the database inserts them fastest in that
// order. stored is the history.
func (b *batch) fillWrites(rows *rowWriter, stored []block) {
	setVersion := func(p *pending) {
		b.buf = rowKey(b.buf[:0], p.kv.Key, p.kv.ModRevision)
		rows.set(b.buf, b.rows[p.from:p.to])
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
		b.buf = rowValue(b.buf[:0], v.revision, v.key)
		rows.set(b.buf, v.stored)
	}

	for i := range stored {
		b.buf = stored[i].last.append(b.buf[:0])
		rows.set(b.buf, stored[i].events)
		b.meta.usedBytes += blockRowBytes(stored[i].events)
	}

	b.fillAttached(rows, order)
}

// fill converts the whole batch to rows. stored is the history.
func (b *batch) fill(rows *rowWriter, stored []block) {
	b.fillWrites(rows, stored)
	b.fillLeases(rows)
	for _, origin := range sortedKeys(make([]uint64, 0, 8), b.windows) {
		key, w := rowWindow(origin), b.windows[origin]
		b.buf = w.appendTo(append(b.buf[:0], key...))
		rows.set(b.buf[:len(key)], b.buf[len(key):])
	}

	key := rowApplied()
	b.buf = b.meta.append(append(b.buf[:0], key...))
	rows.set(b.buf[:len(key)], b.buf[len(key):])
}

// sortedKeys returns the keys of a map in order, in the empty slice buf if they fit.
func sortedKeys[K int64 | uint64, V any](buf []K, m map[K]V) []K {
	for key := range m {
		buf = append(buf, key)
	}
	slices.Sort(buf)
	return buf
}

// history collects a batch's events in two forms. plain contains all events with their values, for Options.OnChange.
// Its blocks are also stored as they are, up to the first event with a separated value. That event and all later ones
// are stored as bare blocks, which only refer to such values.
type history struct {
	plain, bare blocks
	storedPlain int           // number of plain blocks that are stored, if there are bare ones
	last        eventPosition // of the newest event
	events      int           // number of events
}

// add appends an event. The events of a batch must come in order.
func (h *history) add(e *Event) {
	if h.last.revision == e.KV.ModRevision {
		h.last.sub++
	} else {
		h.last = eventPosition{revision: e.KV.ModRevision}
	}

	h.events++
	bare := len(h.bare.list) > 0
	firstBare := !bare && e.KV.separated()
	if firstBare {
		h.storedPlain = len(h.plain.list)
	}
	if bare || firstBare {
		h.bare.add(e, h.last)
	}

	if e.KV.separated() {
		h.plain.addWithValue(*e, h.last)
	} else {
		h.plain.add(e, h.last)
	}
}

// stored returns the blocks to be stored.
func (h *history) stored() []block {
	if len(h.bare.list) == 0 {
		return h.plain.list
	}
	return slices.Concat(h.plain.list[:h.storedPlain], h.bare.list)
}

// all returns all blocks with their values. They have little spare capacity, because the watch hub keeps them and
// counts only their length.
func (h *history) all() [][]byte {
	var all [][]byte
	for _, b := range h.plain.list {
		if cap(b.events) > len(b.events)+len(b.events)/4 {
			b.events = slices.Clone(b.events)
		}
		all = append(all, b.events)
	}
	return all
}

// clear removes the blocks. The plain ones belong to Options.OnChange now.
func (h *history) clear() {
	h.plain.clear(true)
	h.bare.clear(false)
}

// block is a block of the history.
type block struct {
	events []byte
	last   eventPosition // of the last event
	single bool          // it was allocated for one event, and takes no other
}

// blocks collects events in one of the two forms.
type blocks struct {
	list  []block // the last one is open
	spare []byte  // buffer for the first block
	hint  int     // expected size of a block: the largest of the previous batch
}

// eventOverhead is about how many bytes an event takes in a block besides its key and value.
const eventOverhead = 64

// addWithValue appends an event with its separated value, in a block of its own. In a block that grows, the value would
// be copied several times.
func (b *blocks) addWithValue(e Event, at eventPosition) {
	e.KV.ref = valueRef{}
	room := make([]byte, 0, len(e.KV.Key)+len(e.KV.Value)+eventOverhead)
	b.list = append(b.list, block{events: AppendEvent(room, 0, &e), last: at, single: true})
}

// add appends the event at a position. It begins a new block if the open one is full.
func (b *blocks) add(e *Event, at eventPosition) {
	size := len(e.KV.Key) + eventOverhead
	if !e.KV.separated() {
		size += len(e.KV.Value)
	}

	n := len(b.list)
	fits := n > 0 && !b.list[n-1].single && len(b.list[n-1].events)+size <= blockBytes
	if !fits {
		if n > 0 && b.list[n-1].single { // the next large value may follow at once
			b.hint = 0
		}
		if b.spare == nil {
			b.spare = make([]byte, 0, max(b.hint, size))
		}
		b.list = append(b.list, block{events: b.spare})
		b.spare = nil
	}

	open := &b.list[len(b.list)-1]
	open.events = AppendEvent(open.events, open.last.revision, e)
	open.last = at
}

// clear removes all blocks. If handedOver is set, they belong to a receiver now and must not be reused.
func (b *blocks) clear(handedOver bool) {
	if n := len(b.list); n > 0 {
		last := b.list[n-1].events
		if !handedOver && cap(last) <= maxScratchBytes {
			b.spare = last[:0]
		}
	}

	b.hint = 0
	for i := range b.list {
		if !b.list[i].single {
			b.hint = min(max(b.hint, len(b.list[i].events)), blockBytes)
		}
	}

	clear(b.list)
	b.list = b.list[:0]
}

// pending is a version in a batch, and the position of its stored row in batch.rows.
type pending struct {
	kv       KeyValue
	hash     uint64
	from, to int
	before   keyMeta // the key's version in the database
	next     int32   // index in writeSet.list of another key with this hash, plus 1; 0 is none
	replaced int32   // index in writeSet.older of the previous version, plus 1; 0 is none
}

// writeSet contains the keys that a batch has written, in order of their first write.
type writeSet struct {
	list    []pending           // with their newest versions
	older   []pending           // the versions of earlier revisions that the batch itself has replaced
	newest  map[uint64]int32    // by hash: index in list of the newest key, plus 1
	sorted  []int32             // indexes into list, in key order; those from len(sorted) on are not sorted in yet
	changes []rangecount.Change // scratch
	counts  writeCounts
}

// maxReused is the largest number of keys for which a set's memory is used again.
const maxReused = 1 << 13

// find returns a key's entry, or nil if the key has not been written. It is valid until the next put.
func (w *writeSet) find(key []byte, hash uint64) *pending {
	for i := w.newest[hash]; i > 0; i = w.list[i-1].next {
		if p := &w.list[i-1]; bytes.Equal(p.kv.Key, key) {
			return p
		}
	}
	return nil
}

func (w *writeSet) put(p pending) {
	if old := w.find(p.kv.Key, p.hash); old != nil {
		p.replaced = old.replaced
		if old.kv.ModRevision < p.kv.ModRevision {
			w.older = append(w.older, *old)
			p.replaced = int32(len(w.older))
		}
		p.before, p.next = old.before, old.next // the database does not change within the batch
		*old = p
		return
	}
	if w.newest == nil {
		w.newest = map[uint64]int32{}
	}
	p.next = w.newest[p.hash]
	w.list = append(w.list, p)
	w.newest[p.hash] = int32(len(w.list))
}

// clear removes the keys. Their counts stay.
func (w *writeSet) clear() {
	if len(w.list)+len(w.older) > maxReused { // maps do not shrink, and clearing a large one for each batch is slow
		*w = writeSet{counts: w.counts}
	}
	clear(w.list)
	clear(w.older)
	clear(w.newest)
	clear(w.changes)
	w.list = w.list[:0]
	w.older = w.older[:0]
	w.sorted = w.sorted[:0]
	w.changes = w.changes[:0]
}

func (w *writeSet) key(index int32) []byte { return w.list[index].kv.Key }

// inOrder returns the indexes of all keys in key order. It sorts only the new keys and merges them in, so that a batch
// that alternates between writes and small scans does not sort all keys each time.
func (w *writeSet) inOrder() []int32 {
	compare := func(x, y int32) int { return bytes.Compare(w.key(x), w.key(y)) }
	old := len(w.sorted)
	for i := old; i < len(w.list); i++ {
		w.sorted = append(w.sorted, int32(i))
	}

	slices.SortFunc(w.sorted[old:], compare)
	if old == 0 {
		return w.sorted
	}

	for before, index := range slices.Backward(slices.Clone(w.sorted[old:])) { // before: the smaller new keys
		at, _ := slices.BinarySearchFunc(w.sorted[:old], index, compare)
		copy(w.sorted[at+before+1:], w.sorted[at:old])
		w.sorted[at+before] = index
		old = at
	}
	return w.sorted
}

func (w *writeSet) search(key []byte) (at int, found bool) {
	return slices.BinarySearchFunc(w.sorted, key, func(index int32, key []byte) int {
		return bytes.Compare(w.key(index), key)
	})
}

// within returns the indexes of the written keys in [lo, hi), in key order. The result is valid until the next put.
func (w *writeSet) within(lo, hi []byte) []int32 {
	own := w.inOrder()
	if hi != nil {
		to, _ := w.search(hi)
		own = own[:to]
	}
	from, _ := w.search(lo)
	return own[min(from, len(own)):]
}

// replacedBy returns the version before p, or nil if the set does not have it.
func (w *writeSet) replacedBy(p *pending) *pending {
	if p.replaced == 0 {
		return nil
	}
	return &w.older[p.replaced-1]
}

// versionScan calls f with the newest version of each key in [lo, hi), which may be a deletion, like state.scan.
type versionScan func(lo, hi []byte, f func(*KeyValue) error) error

// scanOver is the versionScan of a state with the set's writes on top.
func (w *writeSet) scanOver(base versionScan, lo, hi []byte, f func(*KeyValue) error) error {
	own := w.within(lo, hi)
	if len(own) == 0 {
		return base(lo, hi, f)
	}

	visitOwn := func(before []byte) error { // the set's keys before a key, or all remaining ones if it is nil
		for ; len(own) > 0 && (before == nil || bytes.Compare(w.key(own[0]), before) < 0); own = own[1:] {
			if err := f(&w.list[own[0]].kv); err != nil {
				return err
			}
		}
		return nil
	}

	err := base(lo, hi, func(kv *KeyValue) error {
		if err := visitOwn(kv.Key); err != nil {
			return err
		}
		replaced := len(own) > 0 && bytes.Equal(w.key(own[0]), kv.Key)
		if replaced {
			return nil
		}
		return f(kv)
	})
	if err != nil {
		return err
	}
	return visitOwn(nil)
}
