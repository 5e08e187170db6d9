package mvcc

import "slices"

// history collects a batch's events in two forms. plain contains all events with their values, for the watchers.
// Its blocks are also stored as they are, up to the first event with a separated value. That event and all later events
// are stored as bare blocks, which only refer to such values.
type history struct {
	plain, bare blocks
	storedPlain int           // number of plain blocks that are stored, if there are bare ones
	last        eventPosition // of the newest event
}

// add appends an event. The events of a batch must come in order.
func (h *history) add(e *Event) {
	if h.last.revision == e.KV.ModRevision {
		h.last.sub++
	} else {
		h.last = eventPosition{revision: e.KV.ModRevision}
	}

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

// clear removes the blocks. The plain ones belong to the caller of Batch.Blocks now.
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
