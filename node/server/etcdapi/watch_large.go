package etcdapi

import (
	"context"
	"errors"
	"math"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/mem"

	"raftsman.dev/node/server/admission"
	"raftsman.dev/node/server/admission/grpclimit"
	"raftsman.dev/node/server/etcdapi/wire"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/store/watch"
)

// This file sends large revisions to watchers. A revision with too many events to queue in memory, such as the deletion
// of a big range, is delivered as a placeholder (watch.Response.Large). Each stream then reads the events from the
// store under admission control, and sends them either in fragments or as one message. Admission control means that the
// stream first reserves memory, and that it holds a slot (a permit to use one processor) while it reads.

// largeFragmentBytes is the size at which a fragment of a large revision is full and is sent.
const largeFragmentBytes = 256 << 10

// sendLarge sends a large revision. If the watcher is canceled in the meantime, it sends the cancellation instead.
func (s *watchServer) sendLarge(stream pb.Watch_WatchServer, w *watch.Stream, r *watch.Response) error {
	send := s.sendWhole
	if r.Request.Fragment {
		send = s.sendFragments
	}

	err := send(stream, w, r)
	if errors.Is(err, watch.ErrCanceled) {
		// ReadLarge has already turned r into the cancellation.
		r.Large = nil
		return s.send(stream, w, r)
	}
	return err
}

// readLarge calls f for each event of the large revision in r, while holding a processor slot. After each event,
// slot.Step yields the processor if others are waiting, and acquires it again if f has released it. f must release the
// slot before it blocks.
func readLarge(slot *admission.Slot, w *watch.Stream, r *watch.Response, f func(*kv.Event, *kv.KeyValue) error) error {
	return slot.Run(func() error {
		return w.ReadLarge(r, func(e *kv.Event, prev *kv.KeyValue) error {
			if err := f(e, prev); err != nil {
				return err
			}
			return slot.Step()
		})
	})
}

// reserveReader reserves the memory that a stream holds while it reads a large revision, and has to wait for the client
// or for a slot. The unit is one key and value of the maximum size:
//
//	watcher's options    units
//	none                 1    the current event
//	PrevKV               2    the event and its previous version
//	Fragment             2    the event, and a full fragment that is waiting to be sent
//	both                 4
//
// It waits without a timeout, because thousands of watchers may need to read the same revision. The wait is still
// finite, because streams that are not being read are ended. The error is the context's.
func (s *watchServer) reserveReader(ctx context.Context, r *watch.Request) (release func(), err error) {
	bytes := int64(max(s.limits.RequestBytes, largeFragmentBytes))
	if r.PrevKV {
		bytes *= 2
	}
	if r.Fragment {
		bytes *= 2
	}

	account := grpclimit.Account(ctx)
	bytes = min(bytes, account.Controller().MaxEventBytes())
	if err := account.AwaitStreamMemory(ctx, bytes, math.MaxInt64); err != nil {
		return nil, err
	}
	return func() { account.Release(bytes) }, nil
}

// sendFragments sends a large revision in fragments. All but the last have the fragment flag set.
func (s *watchServer) sendFragments(stream pb.Watch_WatchServer, w *watch.Stream, r *watch.Response) error {
	release, err := s.reserveReader(stream.Context(), r.Request)
	if err != nil {
		return err
	}
	defer release()
	// End the stream if its slow client keeps compacted history on a nearly full disk.
	defer s.services.limitView(stream.Context())()

	// head holds the encoded fields of a response that precede its events.
	head := wire.AppendHead(nil, s.services.Header(), r)
	var events []byte
	const moreFollow, isLast = true, false
	send := func(more bool) error {
		size := len(head) + len(events) + wire.FlagBytes
		return grpclimit.SendEncoded(stream, size, func(*admission.Slot) (mem.BufferSlice, error) {
			b := append(make([]byte, 0, size), head...)
			b = append(b, events...)
			return mem.BufferSlice{mem.SliceBuffer(wire.AppendMore(b, more))}, nil
		})
	}

	slot := longSlotOf(stream.Context())
	err = readLarge(slot, w, r, func(e *kv.Event, prev *kv.KeyValue) error {
		full := len(events) > 0 && len(events)+wire.EventBytes(e, prev) > min(largeFragmentBytes, s.limits.RequestBytes)
		if full {
			slot.Release() // send may block on the client; readLarge acquires the slot again after this event
			if err := send(moreFollow); err != nil {
				return err
			}
			events = events[:0]
		}

		events = wire.AppendEvent(events, e, prev)
		return nil
	})
	if err != nil {
		return err
	}

	return send(isLast)
}

// sendWhole sends a large revision as one message. It reads the revision twice: first to measure the message, and again
// to encode it once the memory has been reserved.
func (s *watchServer) sendWhole(stream pb.Watch_WatchServer, w *watch.Stream, r *watch.Response) error {
	release, err := s.reserveReader(stream.Context(), r.Request)
	if err != nil {
		return err
	}

	size := 0
	err = readLarge(longSlotOf(stream.Context()), w, r, func(e *kv.Event, prev *kv.KeyValue) error {
		size += wire.EventBytes(e, prev)
		return nil
	})
	release() // SendEncoded reserves the memory for the whole message
	if err != nil {
		return err
	}

	head := wire.AppendHead(nil, s.services.Header(), r)
	return grpclimit.SendEncoded(stream, len(head)+size, func(short *admission.Slot) (mem.BufferSlice, error) {
		short.Release() // SendEncoded's slot is for short work, and reading the revision needs one for long work
		b := append(make([]byte, 0, len(head)+size), head...)
		err := readLarge(longSlotOf(stream.Context()), w, r, func(e *kv.Event, prev *kv.KeyValue) error {
			b = wire.AppendEvent(b, e, prev)
			return nil
		})
		return mem.BufferSlice{mem.SliceBuffer(b)}, err
	})
}
