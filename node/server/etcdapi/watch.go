package etcdapi

import (
	"context"
	"errors"
	"io"
	"math"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"raftsman.dev/node/server/admission"
	"raftsman.dev/node/server/admission/grpclimit"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/store/watch"
)

type watchServer struct {
	pb.UnimplementedWatchServer
	services Services
	limits   Limits
	memory   *grpclimit.Limiter
}

// Memory that is charged for a watcher.
const (
	watcherOverhead = 512 // about 400 bytes were measured
	keyCopies       = 2   // of its key and range end
)

// watchers are the watchers of one client stream. They are used by one goroutine.
type watchers struct {
	*watch.Stream
	services  *Services
	authorize func(keys auth.Range) error // for all watchers of the stream
	account   *admission.Account
	headroom  int64 // bytes of the account that a new watcher must leave free, for the responses of the stream
}

// Watch serves one stream with any number of watchers. One goroutine reads the client's requests, another one sends the
// responses.
func (s *watchServer) Watch(stream pb.Watch_WatchServer) error {
	if err := s.services.awaitReadable(stream.Context(), true); err != nil {
		return err
	}

	ctx, cancel := context.WithCancelCause(stream.Context())
	defer cancel(nil)
	w := s.services.Watch.Stream()
	defer w.Close()

	all := watchers{
		Stream:    w,
		services:  &s.services,
		authorize: s.authorizer(callerOf(ctx)),
		account:   s.memory.Account(ctx),
		headroom:  s.memory.MaxAccountBytes() / 8,
	}
	go func() {
		if err := s.receive(ctx, all, stream); err != nil {
			cancel(err)
		}
	}()

	for {
		r, err := w.Next(ctx)
		if err == nil {
			err = s.send(stream, w, &r)
		}
		if ctx.Err() != nil {
			err = context.Cause(ctx) // the reason why receive has ended the stream
		}

		if errors.Is(err, context.Canceled) {
			return rpctypes.ErrGRPCWatchCanceled
		}
		if err != nil {
			return err
		}
	}
}

// authorizer returns the watch.Request.Authorize of a caller.
func (s *watchServer) authorizer(caller auth.Caller) func(keys auth.Range) error {
	return func(keys auth.Range) error {
		rights, err := s.services.AuthState().RightsOf(caller)
		if err != nil {
			return err
		}
		return rights.Check(auth.Read, keys)
	}
}

// receive processes the client's requests until the stream ends. It returns nil if the client has only closed its
// sending side: as in etcd, its watchers continue.
func (s *watchServer) receive(ctx context.Context, w watchers, stream pb.Watch_WatchServer) error {
	for {
		r, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}

		switch {
		case r.GetCreateRequest() != nil:
			err = w.create(ctx, r.GetCreateRequest())
		case r.GetCancelRequest() != nil:
			_, err = w.Cancel(ctx, r.GetCancelRequest().GetWatchId())
		case r.GetProgressRequest() != nil:
			w.Progress()
		}
		if err != nil {
			return err
		}
	}
}

// create adds a watcher, or sends the client the reason why it cannot.
func (w watchers) create(ctx context.Context, r *pb.WatchCreateRequest) error {
	q := fromWatchCreate(r)
	q.Authorize = w.authorize

	account := w.account
	cost := int64(watcherOverhead + keyCopies*(len(q.Key)+len(q.End)))
	err := account.Admit(ctx, cost+w.headroom)
	if errors.Is(err, admission.ErrFull) {
		return w.Reject(ctx, err)
	}
	if err != nil {
		return err
	}
	account.Release(w.headroom)
	q.OnEnd = func() { account.Release(cost) }

	err = w.services.confirmRefusal(ctx, func() error {
		_, err := w.Watch(ctx, q)
		return err
	})
	if err == nil {
		return nil
	}

	account.Release(cost)
	if rejectsOnlyWatcher(err) {
		w.services.Audit.record(ctx, pb.Watch_Watch_FullMethodName, rules[pb.Watch_Watch_FullMethodName], nil, err)
		return w.Reject(ctx, err)
	}
	return err
}

func fromWatchCreate(r *pb.WatchCreateRequest) watch.Request {
	return watch.Request{
		ID:       r.GetWatchId(),
		Key:      r.GetKey(),
		End:      r.GetRangeEnd(),
		Start:    kv.Revision(r.GetStartRevision()),
		PrevKV:   r.GetPrevKv(),
		Progress: r.GetProgressNotify(),
		Fragment: r.GetFragment(),
		NoPut:    slices.Contains(r.GetFilters(), pb.WatchCreateRequest_NOPUT),
		NoDelete: slices.Contains(r.GetFilters(), pb.WatchCreateRequest_NODELETE),
	}
}

// rejectsOnlyWatcher reports whether an error concerns only the new watcher, so that the stream continues.
func rejectsOnlyWatcher(err error) bool {
	return auth.IsRefusal(err) ||
		errors.Is(err, kv.ErrCompacted) ||
		errors.Is(err, watch.ErrDuplicate) ||
		errors.Is(err, watch.ErrEmptyRange)
}

// send sends one response. A large response is sent in fragments if the watcher accepts them. All fragments but the
// last say that more follow.
func (s *watchServer) send(stream pb.Watch_WatchServer, w *watch.Stream, r *watch.Response) error {
	if r.Large != nil {
		return s.sendLarge(stream, w, r)
	}

	maximum := math.MaxInt
	if r.Request != nil && r.Request.Fragment {
		maximum = s.limits.RequestBytes
	}

	events := r.Events
	for {
		out := s.response(r)
		deferred := addEvents(out, events, r.Request, maximum)
		sent := events[:len(out.Events)]
		events = events[len(sent):]
		out.Fragment = len(events) > 0
		var err error
		if deferred == 0 {
			err = stream.Send(out)
		} else {
			err = s.memory.SendLarge(stream, proto.Size(out)+deferred, func() (proto.Message, error) {
				return out, addDeferred(out, w, sent)
			})
		}

		if err != nil || len(events) == 0 {
			return err
		}
	}
}

// response converts a response without its events.
func (s *watchServer) response(r *watch.Response) *pb.WatchResponse {
	out := &pb.WatchResponse{
		Header:          header(s.services, r.Revision),
		WatchId:         r.ID,
		Created:         r.Created,
		Canceled:        r.Canceled,
		CompactRevision: int64(r.CompactRevision),
	}
	if r.CompactRevision != 0 {
		out.Header.Revision = 0 // as in etcd, a watcher that is canceled because of a compaction gets no revision
	}

	if auth.IsRefusal(r.Err) {
		out.CancelReason = toStatus(r.Err).Error() // with the code, as in etcd: its clients compare the text
	} else if r.Err != nil {
		out.CancelReason = status.Convert(toStatus(r.Err)).Message()
	}

	return out
}

// addEvents adds events of about the given number of bytes in total, at least one. It returns the size of their
// previous versions that have to be read later.
func addEvents(out *pb.WatchResponse, events []*watch.Event, r *watch.Request, maximum int) (deferred int) {
	size := 0
	for i, e := range events {
		next := toEvent(&e.Event, nil)
		later := 0
		if r.PrevKV {
			next.PrevKv = toKeyValue(e.Prev)
			if e.DeferredBytes > 0 {
				later = e.DeferredBytes + versionOverhead
			}
		}

		size += proto.Size(next) + later
		if i > 0 && size >= maximum {
			break
		}

		deferred += later
		out.Events = append(out.Events, next)
	}
	return deferred
}

// versionOverhead is the maximum size of a version in a message without its key and value.
const versionOverhead = 80

// addDeferred reads the previous versions that were deferred.
func addDeferred(out *pb.WatchResponse, w *watch.Stream, events []*watch.Event) error {
	for i, e := range events {
		if e.DeferredBytes == 0 {
			continue
		}
		prev, err := w.Previous(e)
		if err != nil {
			return err
		}
		out.Events[i].PrevKv = toKeyValue(prev)
	}
	return nil
}
