package etcdapi

import (
	"context"
	"errors"
	"math"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"raftsman.dev/node/server/admission"
	"raftsman.dev/node/server/admission/grpclimit"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/store/watch"
)

// The events of a large revision are encoded one by one, as they are read from the store. As messages they would take
// about 250 bytes each, several times their encoded size.

// largeFragmentBytes is the size from which a fragment of a large revision is sent.
const largeFragmentBytes = 256 << 10

// eventsField is the number of the field WatchResponse.Events.
const eventsField = 11

// sendLarge sends a response with watch.Response.Large, or the cancellation of its watcher.
func (s *watchServer) sendLarge(stream pb.Watch_WatchServer, w *watch.Stream, r *watch.Response) error {
	send := s.sendWhole
	if r.Request.Fragment {
		send = s.sendFragments
	}

	err := send(stream, w, r)
	if errors.Is(err, watch.ErrCanceled) {
		r.Large = nil
		return s.send(stream, w, r)
	}
	return err
}

// readLarge is Stream.ReadLarge in a slot, which f must release before it waits.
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

// reserveReader reserves what readLarge and its caller hold while they wait for the client or for a slot: an event of
// the largest size, and a fragment with another one. It waits for any time, because thousands of watchers may have the
// same revision to read, and streams that are not read end. The error is the context's.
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
	if err := account.Keep(ctx, bytes, math.MaxInt64); err != nil {
		return nil, err
	}
	return func() { account.Release(bytes) }, nil
}

// sendFragments sends a large revision in fragments. All but the last say that more follow.
func (s *watchServer) sendFragments(stream pb.Watch_WatchServer, w *watch.Stream, r *watch.Response) error {
	release, err := s.reserveReader(stream.Context(), r.Request)
	if err != nil {
		return err
	}
	defer release()
	defer s.services.limitView(stream.Context())()

	var events []byte
	slot := longSlotOf(stream.Context())
	err = readLarge(slot, w, r, func(e *kv.Event, prev *kv.KeyValue) (err error) {
		event := toEvent(e, prev)
		full := len(events) > 0 && len(events)+eventBytes(event) > min(largeFragmentBytes, s.limits.RequestBytes)
		if full {
			out := s.responseWith(r, events)
			out.Fragment = true
			slot.Release()
			if err := stream.Send(out); err != nil {
				return err
			}
			events = nil
		}

		events, err = appendEvent(events, event)
		return err
	})
	if err != nil {
		return err
	}

	return stream.Send(s.responseWith(r, events))
}

// sendWhole sends a large revision in one message. It measures the message first, and creates it when there is room.
func (s *watchServer) sendWhole(stream pb.Watch_WatchServer, w *watch.Stream, r *watch.Response) error {
	release, err := s.reserveReader(stream.Context(), r.Request)
	if err != nil {
		return err
	}

	size := 0
	err = readLarge(longSlotOf(stream.Context()), w, r, func(e *kv.Event, prev *kv.KeyValue) error {
		size += eventBytes(toEvent(e, prev))
		return nil
	})
	release()
	if err != nil {
		return err
	}

	bytes := proto.Size(s.response(r)) + size
	return grpclimit.SendLarge(stream, bytes, func(short *admission.Slot) (proto.Message, error) {
		short.Release() // this is long work
		events := make([]byte, 0, size)
		err := readLarge(longSlotOf(stream.Context()), w, r, func(e *kv.Event, prev *kv.KeyValue) (err error) {
			events, err = appendEvent(events, toEvent(e, prev))
			return err
		})
		return s.responseWith(r, events), err
	})
}

// responseWith returns a response with encoded events. The encoder copies unknown fields as they are.
func (s *watchServer) responseWith(r *watch.Response, events []byte) *pb.WatchResponse {
	out := s.response(r)
	out.ProtoReflect().SetUnknown(events)
	return out
}

// toEvent converts an event. prev may be nil.
func toEvent(e *kv.Event, prev *kv.KeyValue) *mvccpb.Event {
	out := &mvccpb.Event{Kv: toKeyValue(&e.KV), PrevKv: toKeyValue(prev)}
	if e.Deletion() {
		out.Type = mvccpb.Event_DELETE
	}
	return out
}

// eventBytes returns how many bytes appendEvent appends.
func eventBytes(e *mvccpb.Event) int {
	return protowire.SizeTag(eventsField) + protowire.SizeBytes(proto.Size(e))
}

// appendEvent appends an event as an element of the field WatchResponse.Events.
func appendEvent(b []byte, e *mvccpb.Event) ([]byte, error) {
	b = protowire.AppendTag(b, eventsField, protowire.BytesType)
	b = protowire.AppendVarint(b, uint64(proto.Size(e)))
	return proto.MarshalOptions{}.MarshalAppend(b, e)
}
