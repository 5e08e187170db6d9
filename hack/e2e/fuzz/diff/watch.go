package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// askAgain is how long to wait for the response to a progress request before sending another one. etcd does not respond
// while a watcher is still catching up.
const askAgain = 100 * time.Millisecond

// stream is an open watch stream with all responses that were not compared yet.
type stream struct {
	rpc    pb.Watch_WatchClient
	cancel context.CancelFunc
	member int
	user   string
	// live are the watchers that were created and not canceled, with their start revision.
	live map[int64]int64
	// closed is set once closeWatch has closed the stream.
	closed bool
	// overtaken is set if a compaction has not waited for the pending events. Whether these have their previous
	// versions then depends on timing, also in etcd.
	overtaken bool
	// paused is set while the stream is not read. reading then holds an element.
	paused  bool
	reading chan struct{}

	mu      sync.Mutex
	got     []*pb.WatchResponse
	end     error
	changed chan struct{}
	// last is the newest revision that each watcher has received. more is set if the next response continues that
	// revision.
	last map[int64]int64
	more map[int64]bool
	// wrong lists violations of the rules in judge.
	wrong []string
}

func (s *side) open(n, member int, user string) (*stream, error) {
	if w, ok := s.streams[n]; ok {
		return w, nil
	}

	ctx, cancel := context.WithCancel(s.auth.as(s.ctx, user))
	rpc, err := pb.NewWatchClient(s.conn(member)).Watch(ctx)
	if err != nil {
		cancel()
		return nil, err
	}

	w := &stream{
		rpc:     rpc,
		cancel:  cancel,
		member:  member,
		user:    user,
		live:    map[int64]int64{},
		changed: make(chan struct{}, 1),
		reading: make(chan struct{}, 1),
		last:    map[int64]int64{},
		more:    map[int64]bool{},
	}

	go w.recordReceived()
	s.streams[n] = w
	return w, nil
}

// setPaused stops reading the stream after the next response, or continues.
func (s *stream) setPaused(paused bool) {
	switch {
	case paused == s.paused:
	case paused:
		s.reading <- struct{}{}
	default:
		<-s.reading
	}
	s.paused = paused
}

func (s *stream) recordReceived() {
	for {
		select {
		case s.reading <- struct{}{}:
			<-s.reading
		case <-s.rpc.Context().Done():
		}

		r, err := s.rpc.Recv()
		s.mu.Lock()
		if err != nil {
			s.end = err
		} else {
			s.checkOrder(r)
			s.got = append(s.got, r)
		}

		s.mu.Unlock()
		select {
		case s.changed <- struct{}{}:
		default:
		}

		if err != nil {
			return
		}
	}
}

// checkOrder checks the rules that need no comparison: events are in order, and all events of a revision are in one
// response unless that is marked as a fragment.
func (s *stream) checkOrder(r *pb.WatchResponse) {
	id := r.GetWatchId()
	if r.GetCreated() || r.GetCanceled() {
		delete(s.last, id)
		delete(s.more, id)
	}

	for i, e := range r.GetEvents() {
		at := e.GetKv().GetModRevision()
		if at < s.last[id] || (i == 0 && at == s.last[id] && !s.more[id]) {
			s.wrong = append(s.wrong, fmt.Sprintf("watcher %d: revision %d in a new response after %d",
				id, at, s.last[id]))
		}
		if at > r.GetHeader().GetRevision() {
			s.wrong = append(s.wrong, fmt.Sprintf("watcher %d: event of revision %d, but the header has revision %d",
				id, at, r.GetHeader().GetRevision()))
		}
		s.last[id] = at
	}

	s.more[id] = r.GetFragment()
}

// progress reports whether a response is only a progress notification.
func progress(r *pb.WatchResponse) bool {
	return r.GetWatchId() == -1 && !r.GetCreated() && !r.GetCanceled() && len(r.GetEvents()) == 0
}

// mark returns the current position in the responses of the stream.
func (s *stream) mark() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.got)
}

// await returns the first response from that position on that wanted accepts. It ends a pause.
func (s *stream) await(ctx context.Context, from int, wanted func(*pb.WatchResponse) bool) (*pb.WatchResponse, error) {
	s.setPaused(false)
	for {
		s.mu.Lock()
		for ; from < len(s.got); from++ {
			if wanted(s.got[from]) {
				r := s.got[from]
				s.mu.Unlock()
				return r, nil
			}
		}

		end := s.end
		s.mu.Unlock()
		if end != nil {
			return nil, end
		}

		select {
		case <-s.changed:
		case <-ctx.Done():
			return nil, status.Error(codes.DeadlineExceeded, "no response on the stream")
		}
	}
}

// watchRequest sends a request on a stream, which it opens if necessary, and waits for the response and pending events.
func watchRequest(ctx context.Context, s *side, o op) (proto.Message, error) {
	w, err := s.open(o.Stream, o.Member, o.User)
	if err != nil {
		return nil, err
	}

	// The stream may belong to another member than the one in this request.
	if err := s.catchUp(ctx, w.member); err != nil {
		return nil, err
	}

	q := o.Req.(*pb.WatchRequest)
	switch {
	case q.GetCreateRequest() != nil:
		return s.createWatcher(ctx, w, q)
	case q.GetCancelRequest() != nil:
		return s.cancelWatcher(ctx, w, q)
	case q.GetProgressRequest() != nil:
		return s.settle(ctx, w)
	}

	return nil, w.rpc.Send(q)
}

// createWatcher waits for the response and for the past events from the start revision on.
func (s *side) createWatcher(ctx context.Context, w *stream, q *pb.WatchRequest) (proto.Message, error) {
	from := w.mark()
	if err := w.rpc.Send(q); err != nil {
		return nil, err
	}

	r, err := w.await(ctx, from, (*pb.WatchResponse).GetCreated)
	if err != nil {
		return nil, err
	}

	out := proto.Clone(r).(*pb.WatchResponse)
	start := q.GetCreateRequest().GetStartRevision()
	if r.GetCanceled() {
		return out, nil
	}

	w.live[r.GetWatchId()] = start
	if start <= 0 || start > s.head {
		return out, nil
	}

	if start < s.compacted {
		late, err := w.await(ctx, from, func(x *pb.WatchResponse) bool {
			return x.GetWatchId() == r.GetWatchId() && x.GetCompactRevision() != 0
		})
		if err != nil {
			return nil, err
		}
		out.CompactRevision = late.GetCompactRevision()
		delete(w.live, r.GetWatchId())
		return out, s.cancelCompacted(ctx, w, r.GetWatchId())
	}

	_, err = s.settle(ctx, w)
	return out, err
}

// cancelCompacted cancels a watcher that etcd has already canceled because of a compaction. Until the client does this,
// the watcher's ID stays in use and etcd does not respond to progress requests on the stream.
func (s *side) cancelCompacted(ctx context.Context, w *stream, id int64) error {
	if !s.oracle {
		return nil
	}
	r, err := w.cancelExisting(ctx, id)
	if err != nil {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.got = slices.DeleteFunc(w.got, func(x *pb.WatchResponse) bool { return x == r })
	return nil
}

// cancelExisting cancels a watcher and returns the response.
func (s *stream) cancelExisting(ctx context.Context, id int64) (*pb.WatchResponse, error) {
	from := s.mark()
	if err := s.rpc.Send(cancelRequest(id)); err != nil {
		return nil, err
	}
	r, err := s.await(ctx, from, func(r *pb.WatchResponse) bool { return r.GetCanceled() && r.GetWatchId() == id })
	if err == nil {
		delete(s.live, id)
	}
	return r, err
}

func cancelRequest(id int64) *pb.WatchRequest {
	return &pb.WatchRequest{
		RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: &pb.WatchCancelRequest{WatchId: id}},
	}
}

func progressRequest() *pb.WatchRequest {
	return &pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}}
}

// cancelWatcher cancels a watcher. It waits for the response only if the watcher exists, because there is none
// otherwise.
func (s *side) cancelWatcher(ctx context.Context, w *stream, q *pb.WatchRequest) (proto.Message, error) {
	id := q.GetCancelRequest().GetWatchId()
	var err error
	if start, ok := w.live[id]; ok && start <= s.head {
		// etcd sends past events within 100 ms. A watcher with a future start revision would hide whether they have
		// arrived.
		err = s.quiesce(ctx, w)
	} else {
		_, err = s.settle(ctx, w)
	}

	if err != nil {
		return nil, err
	}

	if _, ok := w.live[id]; !ok {
		if err := w.rpc.Send(q); err != nil {
			return nil, err
		}
		_, err := s.settle(ctx, w)
		return nil, err
	}

	r, err := w.cancelExisting(ctx, id)
	if err != nil {
		return nil, err
	}
	return proto.Clone(r), nil
}

// settle waits for a progress notification, which shows that all events up to the current revision have arrived. It
// does nothing if there can be none: without watchers, or with a watcher whose start revision is in the future.
func (s *side) settle(ctx context.Context, w *stream) (proto.Message, error) {
	if len(w.live) == 0 {
		return nil, nil
	}

	for _, start := range w.live {
		if start > s.head {
			return nil, nil
		}
	}

	// The response to an earlier request may still arrive. It counts if it has the current revision.
	from := w.mark()
	for {
		if err := w.rpc.Send(progressRequest()); err != nil {
			return nil, err
		}

		wait, cancel := context.WithTimeout(ctx, askAgain)
		r, err := w.await(wait, from, func(r *pb.WatchResponse) bool {
			return progress(r) && r.GetHeader().GetRevision() >= s.head
		})
		late := wait.Err() != nil
		cancel()
		if err == nil {
			return proto.Clone(r), nil
		}
		if !late || ctx.Err() != nil {
			return nil, err
		}
	}
}

// closeWatch closes a stream after all its events have arrived, and waits for its end.
func closeWatch(ctx context.Context, s *side, o op) (proto.Message, error) {
	w, ok := s.streams[o.Stream]
	if !ok {
		return nil, nil
	}
	if err := s.quiesce(ctx, w); err != nil {
		return nil, err
	}

	w.cancel()
	_, err := w.await(ctx, w.mark(), func(*pb.WatchResponse) bool { return false })
	if status.Code(err) != codes.Canceled {
		return nil, err
	}

	w.closed = true
	return nil, nil
}

// quiesce waits until all pending events of a stream have arrived. For that, it cancels watchers with a future start
// revision.
func (s *side) quiesce(ctx context.Context, w *stream) error {
	if err := s.catchUp(ctx, w.member); err != nil {
		return err
	}

	for _, id := range slices.Sorted(maps.Keys(w.live)) {
		if w.live[id] <= s.head {
			continue
		}
		if _, err := w.cancelExisting(ctx, id); err != nil {
			return err
		}
	}

	_, err := s.settle(ctx, w)
	return err
}

// received returns what has arrived on a stream since the last call, as far as it is compared: the responses in order,
// and the events of each watcher. wrong lists violations of the rules for a single stream.
func (s *stream) received() (got map[string][]proto.Message, wrong []string) {
	s.mu.Lock()
	defer s.mu.Unlock()

	got = map[string][]proto.Message{}
	for _, r := range s.got {
		for _, e := range r.GetEvents() {
			if s.overtaken {
				e.PrevKv = nil
			}
			watcher := fmt.Sprintf("events of watcher %d", r.GetWatchId())
			got[watcher] = append(got[watcher], e)
		}
		if progress(r) || (len(r.GetEvents()) > 0 && !r.GetCreated() && !r.GetCanceled()) {
			continue
		}
		c := proto.Clone(r)
		forgetIdentity(c)
		got["responses"] = append(got["responses"], c)
	}

	if s.end != nil && !s.closed {
		wrong = append(wrong, "the stream ended unexpectedly: "+s.end.Error())
	}

	wrong = append(wrong, s.wrong...)
	s.got, s.wrong = nil, nil
	s.overtaken = false
	return got, wrong
}
