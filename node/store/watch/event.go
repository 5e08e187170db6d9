package watch

import (
	"sync/atomic"

	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/kv"
)

// Event is one change of one key. All watchers that receive it share it, so it must not be modified.
type Event struct {
	kv.Event
	// Prev is the key's version before the event. It is nil if there was none, or if that version is compacted. Only a
	// watcher with Request.PrevKV may read Prev and DeferredBytes. For other watchers that would be a data race,
	// because another stream may still be setting the fields.
	Prev *kv.KeyValue
	// DeferredBytes, if not 0, is the size of the previous version's key and value. In this case Prev is nil, because
	// there was no memory to cache it, and Stream.Previous reads it from the store.
	DeferredBytes int

	size   int          // bytes in memory, including the value but not the previous version
	lookup *lookup      // nil if the event needs nothing from the store
	refs   atomic.Int32 // one for each queued response that holds the event, and each goroutine that uses it
}

// eventOverhead is the approximate size of an event in memory without its keys and values.
const eventOverhead = 200

// keepEvent returns e with memory of its own, unless e fills the block of the ring that it points into, as an event
// with a large value does. ringBlock is nil for an event from the store. If e does not include its value, keepEvent
// records that the value needs a lookup.
func keepEvent(e *kv.Event, ringBlock []byte) *Event {
	k, v := len(e.KV.Key), len(e.KV.Value)
	c := &Event{Event: *e, size: eventOverhead + k + e.KV.ValueBytes()}
	if fillsBlock := ringBlock != nil && cap(ringBlock) <= k+v+eventOverhead/2; !fillsBlock {
		b := append(append(make([]byte, 0, k+v), e.KV.Key...), e.KV.Value...)
		c.KV.Key, c.KV.Value = b[:k:k], b[k:]
	}

	if v < e.KV.ValueBytes() {
		c.addLookup().value = true
	}
	return c
}

// hasPrevious reports whether an event has replaced or deleted a version.
func hasPrevious(e *kv.Event) bool { return e.Deletion() || e.KV.CreateRevision != e.KV.ModRevision }

// expectedBytes returns the size that the event is charged in a stream's queue: its own size, plus an estimate for the
// previous version if that will be looked up.
func (e *Event) expectedBytes() int {
	if e.lookup != nil && e.lookup.previous {
		return e.size + e.ReplacedBytes()
	}
	return e.size
}

// prevBytes returns the size of the cached previous version, or 0 if Prev is nil.
func (e *Event) prevBytes() int {
	if e.Prev == nil {
		return 0
	}
	return len(e.Prev.Key) + len(e.Prev.Value)
}

// Request describes a watcher.
type Request struct {
	// ID is chosen by the client; 0 lets the stream choose.
	ID int64
	// Key and End are the range [Key, End). An empty End selects only Key; End "\0" selects all keys from Key on. An
	// empty Key is "\0".
	Key, End []byte
	// Start is the first revision to deliver; 0 means the store's next revision. If Start is in the future, the watcher
	// receives nothing until the store reaches it.
	Start kv.Revision
	// PrevKV requests Event.Prev.
	PrevKV bool
	// NoPut and NoDelete exclude events of that type.
	NoPut, NoDelete bool
	// Progress requests a progress notification when the watcher has received no events for Options.ProgressInterval.
	Progress bool
	// Fragment allows a response to be split into several messages. Without it, a revision whose events take more than
	// Options.MessageBytes cancels the watcher with ErrTooLarge.
	Fragment bool
	// Authorize returns an error if the client may not read the keys now; the watcher is then rejected or canceled. It
	// is called at creation, after each change of users or roles, and before events are queued. It must not block. nil
	// permits everything.
	Authorize func(keys auth.Range) error
	// OnEnd, if not nil, is called once when a successfully created watcher ends for any reason. It must not block or
	// use the stream.
	OnEnd func()
}

// passesFilters reports whether e is not excluded by NoPut or NoDelete.
func (r *Request) passesFilters(e *kv.Event) bool {
	if e.Deletion() {
		return !r.NoDelete
	}
	return !r.NoPut
}

// messageBytes returns the total size of the keys and values that a message with these events contains.
func (r *Request) messageBytes(events []*Event) (n int64) {
	for _, e := range events {
		n += int64(len(e.KV.Key) + len(e.KV.Value))
		if r.PrevKV {
			n += int64(e.prevBytes() + e.DeferredBytes)
		}
	}
	return n
}

// Response is one message on a stream. It reports exactly one of these: a new watcher (Created), a canceled watcher
// (Canceled), a rejected request (both), events, or progress (none of them).
type Response struct {
	// ID is the watcher's ID. It is -1 for the progress of the whole stream and for a rejected request.
	ID int64
	// Revision is, for events, the newest revision among them; for progress, the revision up to which all events have
	// been sent; otherwise the store's current revision.
	Revision kv.Revision
	Created  bool
	Canceled bool
	// CompactRevision, if not 0, is the compact revision, and the watcher was canceled because its next revision is
	// older.
	CompactRevision kv.Revision
	// Err is the reason why the request was rejected or the hub canceled the watcher, such as ErrTooLarge.
	Err error
	// Events are ordered by revision. They include all events of each revision that this watcher has to receive.
	// Responses may share the slice, so it must not be modified.
	Events []*Event
	// Large, if not nil, is a placeholder for the events of Revision, and Events is empty. See Stream.ReadLarge.
	Large *Large
	// Request is the watcher's request; nil for the progress of the whole stream and for a rejected request.
	Request *Request

	watcher *watcher // the recipient of Events or Large
	// successor is the sequence number of the queued response with the watcher's next events, if Stream.Extend may join
	// the two responses. Otherwise it is 0.
	successor uint64
}

// isStreamProgress reports whether r is a progress notification for the whole stream. It cannot rely on the ID, because
// a client may give a watcher the ID -1.
func (r *Response) isStreamProgress() bool { return r.Request == nil && !r.Created }
