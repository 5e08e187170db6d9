package wire

import (
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"

	"raftsman.dev/node/server/etcderr"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/store/watch"
)

// This file encodes WatchResponse messages by hand. One put may have thousands of watchers, and one revision may have
// millions of events. The generated protobuf types would need five allocations per response, and about 250 bytes per
// event. Instead, a response is written directly from the shared events, which costs little more than copying the keys
// and the small values. A large value is not copied (see chunks.go). Three functions write the parts of a response:
//
//	header { cluster member revision term }  watch_id ...   events { kv {...} prev_kv {...} }  events ...  fragment
//	AppendHead                                              AppendEvent                                    AppendMore
//
// TestWatchEncoding checks the result against the generated types.
//
// Each watcher encodes its events again. With 1,000 watchers, that takes only 3% of the CPU time, whereas a shared
// encoded copy would double the memory of the hub's queues.

// The field numbers from etcd's rpc.proto and kv.proto.
const (
	responseHeader          = 1
	responseWatchID         = 2
	responseCreated         = 3
	responseCanceled        = 4
	responseCompactRevision = 5
	responseCancelReason    = 6
	responseFragment        = 7
	responseEvents          = 11

	headerClusterID = 1
	headerMemberID  = 2
	headerRevision  = 3
	headerRaftTerm  = 4

	eventType   = 1
	eventKV     = 2
	eventPrevKV = 3
)

// Encoded sizes.
const (
	FlagBytes = tagBytes + 1
	HeadBytes = 80 // upper bound for AppendHead, excluding the cancel reason
)

// AppendHead appends all fields of a response that precede its events.
func AppendHead(b []byte, h Header, r *watch.Response) []byte {
	header := make([]byte, 0, HeadBytes)
	header = appendNumber(header, headerClusterID, h.ClusterID)
	header = appendNumber(header, headerMemberID, h.MemberID)
	if r.CompactRevision == 0 { // as in etcd, a cancellation due to compaction has no revision
		header = appendNumber(header, headerRevision, uint64(r.Revision))
	}
	header = appendNumber(header, headerRaftTerm, h.Term)

	b = append(appendLength(b, responseHeader, len(header)), header...)
	b = appendNumber(b, responseWatchID, uint64(r.ID))
	b = appendNumber(b, responseCreated, protowire.EncodeBool(r.Created))
	b = appendNumber(b, responseCanceled, protowire.EncodeBool(r.Canceled))
	b = appendNumber(b, responseCompactRevision, uint64(r.CompactRevision))
	if r.Err != nil {
		b = appendBytes(b, responseCancelReason, []byte(cancelReason(r.Err)))
	}
	return b
}

func cancelReason(err error) string {
	if auth.IsRefusal(err) {
		return etcderr.ToStatus(err).Error() // includes the code, because etcd clients compare the whole text
	}
	return status.Convert(etcderr.ToStatus(err)).Message()
}

// AppendMore appends the flag that reports whether more fragments follow. It appends at most FlagBytes.
func AppendMore(b []byte, more bool) []byte {
	return appendNumber(b, responseFragment, protowire.EncodeBool(more))
}

// Fragment is the part of a response's events that is sent in one message. Most responses have a single fragment.
type Fragment struct {
	events []*watch.Event
	prevKV bool
	bytes  int // upper bound for the encoded size of the events
	shared sharedValues
}

// NextFragment returns the first of the events that fit in a response of maximum bytes, and at least one event.
func NextFragment(events []*watch.Event, r *watch.Request, maximum int) (f Fragment) {
	for i, e := range events {
		var size, prevValueBytes int
		switch {
		case r.PrevKV && e.DeferredBytes > 0: // only the size is known, and Encode reads the version from the store
			size = EventBytes(&e.Event, nil) + e.DeferredBytes + versionOverhead
			prevValueBytes = e.DeferredBytes - len(e.KV.Key)
		case r.PrevKV && e.Prev != nil:
			size = EventBytes(&e.Event, e.Prev)
			prevValueBytes = len(e.Prev.Value)
		default:
			size = EventBytes(&e.Event, nil)
		}
		if i > 0 && HeadBytes+f.bytes+size >= maximum {
			break
		}

		f.events = events[:i+1]
		f.prevKV = r.PrevKV
		f.bytes += size
		// An event's value shares an allocation with its key, and so keeps the key alive too.
		f.shared.add(len(e.KV.Value), len(e.KV.Key))
		f.shared.add(prevValueBytes, len(e.KV.Key))
	}
	return f
}

// Len returns the number of events.
func (f *Fragment) Len() int { return len(f.events) }

// MemoryBytes returns the memory that the result of Encode keeps alive, apart from its head.
func (f *Fragment) MemoryBytes() int { return f.bytes + FlagBytes + f.shared.overhead }

// Encode returns a response that consists of head, which comes from AppendHead, the events, and the flag for more
// fragments. It reads any previous versions that have not been loaded yet from the stream's store.
func (f *Fragment) Encode(head []byte, s *watch.Stream, more bool) (_ mem.BufferSlice, err error) {
	w := newChunkWriter(len(head)+f.bytes+FlagBytes, f.shared)
	w.makeRoom(len(head))
	w.buffer = append(w.buffer, head...)

	for _, e := range f.events {
		var prev *kv.KeyValue
		if f.prevKV {
			if prev, err = s.Previous(e); err != nil {
				return nil, err
			}
		}

		w.makeRoom(versionOverhead)
		w.buffer = appendEventHead(w.buffer, &e.Event, prev)
		w.addPair(eventKV, &e.KV)
		if prev != nil {
			w.addPair(eventPrevKV, prev)
		}
	}

	w.makeRoom(FlagBytes)
	w.buffer = AppendMore(w.buffer, more)
	w.endChunk()
	return w.chunks, nil
}

// appendEventHead appends the part of an event that precedes its versions.
func appendEventHead(b []byte, e *kv.Event, prev *kv.KeyValue) []byte {
	b = appendLength(b, responseEvents, eventLength(e, prev))
	if e.Deletion() {
		b = appendNumber(b, eventType, uint64(mvccpb.Event_DELETE))
	}
	return b
}

// AppendEvent appends an event to a response, with copies of its values. prev may be nil.
func AppendEvent(b []byte, e *kv.Event, prev *kv.KeyValue) []byte {
	b = appendVersion(appendEventHead(b, e, prev), eventKV, &e.KV)
	if prev != nil {
		b = appendVersion(b, eventPrevKV, prev)
	}
	return b
}

// EventBytes returns how many bytes AppendEvent appends.
func EventBytes(e *kv.Event, prev *kv.KeyValue) int { return fieldBytes(eventLength(e, prev)) }

func eventLength(e *kv.Event, prev *kv.KeyValue) int {
	length := fieldBytes(versionLength(&e.KV))
	if e.Deletion() {
		length += FlagBytes
	}
	if prev != nil {
		length += fieldBytes(versionLength(prev))
	}
	return length
}
