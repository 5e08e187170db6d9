package mvcc

import "slices"

// history encodes a batch's events into blocks, in two forms. Watchers need the "plain" form, which includes all
// values. On disk, however, a large value is "separated": it is stored in its own row, and the event only refers to it.
// That is the "bare" form.
//
// The two forms are the same for events with small values. To avoid encoding those twice, the plain blocks are also
// stored on disk up to the first event with a separated value. That event and all later events are stored in bare
// blocks. In this example, only event 3 has a large value:
//
//	plain, for watchers   [1 2] [3 with its value] [4]
//	bare                        [3 4]
//	stored on disk        [1 2] [3 4]
type history struct {
	plain, bare blocks
	storedPlain int           // if there are bare blocks: the number of plain blocks that precede them on disk
	last        eventPosition // of the newest event
	onlyBare    bool          // no watcher needs the plain form, so all events are stored in bare blocks
}

// add appends an event. The events of a batch must come in order. An event's position is its revision, and its number
// (sub) within that revision.
func (h *history) add(e *Event) {
	if h.last.revision == e.KV.ModRevision {
		h.last.sub++
	} else {
		h.last = eventPosition{revision: e.KV.ModRevision}
	}

	if h.onlyBare {
		h.bare.add(e, h.last)
		return
	}

	// Once the bare form has started, it receives every event.
	if len(h.bare.list) > 0 {
		h.bare.add(e, h.last)
	} else if e.KV.separated() {
		h.storedPlain = len(h.plain.list)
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

// all returns the plain blocks. It trims their spare capacity, because the watch hub keeps the blocks and accounts only
// for their length.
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

// clear removes all blocks. The plain blocks are not reused, because the caller of Batch.Blocks owns them.
func (h *history) clear() {
	const handedOver, reusable = true, false
	h.plain.clear(handedOver)
	h.bare.clear(reusable)
	h.storedPlain = 0
}

// block is a block of the history.
type block struct {
	events []byte
	last   eventPosition // of the last event
	single bool          // allocated for exactly one event, so no others are appended
}

// blocks is a sequence of blocks under construction, in either the plain or the bare form.
type blocks struct {
	list  []block // events are appended to the last block
	spare []byte  // an unused buffer, which the next new block takes
	hint  int     // expected block size: the size of the previous batch's largest block
}

// eventOverhead is about how many bytes an event takes in a block besides its key and value.
const eventOverhead = 64

// addWithValue appends e together with its separated value, in a block of its own. In a growing block, the large value
// would be copied several times.
func (b *blocks) addWithValue(e Event, at eventPosition) {
	// Without the reference to the value's row, AppendEvent encodes the value itself. e is a copy.
	e.KV.ref = valueRef{}
	room := make([]byte, 0, len(e.KV.Key)+len(e.KV.Value)+eventOverhead)
	b.list = append(b.list, block{events: AppendEvent(room, 0, &e), last: at, single: true})
}

// add appends e, whose position is at. It starts a new block if the last block is full.
func (b *blocks) add(e *Event, at eventPosition) {
	size := len(e.KV.Key) + eventOverhead
	if !e.KV.separated() {
		size += len(e.KV.Value)
	}

	n := len(b.list)
	fits := n > 0 && !b.list[n-1].single && len(b.list[n-1].events)+size <= blockBytes
	if !fits {
		if n > 0 && b.list[n-1].single { // another large value may follow, so allocate little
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

// clear removes all blocks, but keeps a buffer and a size hint for the next batch. If handedOver is set, another
// component now owns the blocks, so their memory is not reused.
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
