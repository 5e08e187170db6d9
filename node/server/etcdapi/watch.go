package etcdapi

import (
	"context"
	"errors"
	"io"
	"math"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"

	"raftsman.dev/node/server/admission"
	"raftsman.dev/node/server/admission/grpclimit"
	"raftsman.dev/node/server/etcdapi/wire"
	"raftsman.dev/node/server/intercept"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/store/watch"
)

// watchServer implements etcd's Watch service.
type watchServer struct {
	pb.UnimplementedWatchServer
	services Services
	limits   Limits
}

// The request memory that is charged for each watcher.
const (
	watcherOverhead = 512 // measured: about 400 bytes
	keyCopies       = 2   // copies of the watcher's key and range end
)

// watchers manages the watchers on one client stream. It is not safe for concurrent use.
type watchers struct {
	*watch.Stream
	services  *Services
	authorize func(keys auth.Range) error // shared by all watchers on the stream
	account   *admission.Account
}

// Watch serves one stream with any number of watchers. One goroutine reads the client's requests, a second goroutine
// sends the responses.
func (s *watchServer) Watch(stream pb.Watch_WatchServer) error {
	// A watch guarantees the order of events, but not that they are recent.
	if err := s.services.awaitReadable(stream.Context(), serializableRead); err != nil {
		return err
	}

	ctx, cancel := context.WithCancelCause(stream.Context())
	defer cancel(nil)
	w := s.services.Watch.Stream()
	defer w.Close()

	openedWithAuth := s.services.AuthState().Enabled()
	streamWatchers := watchers{
		Stream:    w,
		services:  &s.services,
		authorize: s.services.watchAuthorizer(intercept.CallerOf(ctx)),
		account:   grpclimit.Account(ctx),
	}
	go func() {
		if err := s.receive(ctx, streamWatchers, stream); err != nil {
			cancel(err)
		}
	}()

	batches := watchBatcher{maxBytes: maxWatchBatch}
	if admission.HTTPCallOf(ctx) != nil {
		batches.maxBytes = maxHTTPWatchBatch
	}

	for {
		r, err := w.Next(ctx)
		if err == nil && needsLogin(&r, openedWithAuth) {
			// etcd's Go client would drop the reason of a cancellation. After Unavailable it logs in and resumes.
			err = status.Error(codes.Unavailable, "raftsman: the stream has no valid token: log in and watch again")
		}
		// If more events are already queued for this watcher, add them to the same message.
		if err == nil && r.HasSuccessor() {
			w.Extend(&r, batches.nextLimit(streamWatchers.account.SpareBytes()))
		}
		if err == nil {
			err = s.send(stream, w, &r)
		}
		if ctx.Err() != nil {
			err = context.Cause(ctx) // the error with which receive ended the stream
		}

		if _, tooLarge := errors.AsType[*admission.TooLargeError](err); tooLarge {
			return watch.ErrTooLarge // its message explains the remedy for a watcher
		}
		if errors.Is(err, context.Canceled) {
			return rpctypes.ErrGRPCWatchCanceled
		}
		if err != nil {
			return err
		}
	}
}

// needsLogin reports whether r cancels a running watcher that could continue if the client logged in again. That is the
// case for every auth error, with one exception: a user who has lost a permission gains nothing from a login, and that
// user's other watchers must not be interrupted.
//
// The exception applies only if authentication was enabled when the stream was opened. Before that, a client cannot get
// a token, so its stream has no user, or only the certificate's user. A denial on such a stream says nothing about the
// user that the client has a password for.
func needsLogin(r *watch.Response, openedWithAuth bool) bool {
	lostPermission := openedWithAuth && errors.Is(r.Err, auth.ErrDenied)
	return !r.Created && auth.IsRefusal(r.Err) && !lostPermission
}

// watchAuthorizer returns the function that checks the caller's permission to watch a key range.
//
// Setting a password normally invalidates the user's tokens. However, configuration tools set the same password on
// every run, so a watch stream stays authorized as long as the password hash is unchanged.
func (s *Services) watchAuthorizer(caller auth.Caller) func(keys auth.Range) error {
	opened, _ := s.AuthState().RightsOf(caller) // on error, opened has no password hash

	return func(keys auth.Range) error {
		state := s.AuthState()
		current := caller
		// Number is the version of the user's credentials. Adopt the current one if the password is still the same.
		if u := state.User(caller.Name); u != nil && u.Hash != "" && u.Hash == opened.User.Hash {
			current.Number = u.Number
		}

		rights, err := state.RightsOf(current)
		if err != nil {
			return err
		}
		return rights.Check(auth.Read, keys)
	}
}

// receive processes the client's requests until the stream ends. It returns nil if the client has only closed its
// sending side, because, as in etcd, the watchers then continue.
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

// create adds a watcher, or sends the client the reason why the watcher was rejected.
func (w watchers) create(ctx context.Context, r *pb.WatchCreateRequest) error {
	w.services.extendToken(ctx)

	q := fromWatchCreate(r)
	q.Authorize = w.authorize

	// If the watcher is denied, ConfirmDenial catches up with the log and tries again, in case a permission was just
	// granted.
	err := intercept.ConfirmDenial(ctx, w.services, func() error { return w.add(ctx, q) })
	if errors.Is(err, admission.ErrFull) {
		return w.Reject(ctx, err)
	}
	if rejectsOnlyWatcher(err) {
		w.services.Audit.RecordWatcher(ctx, err)
		return w.Reject(ctx, err)
	}
	return err
}

// add adds a watcher, and charges its memory until the watcher ends.
func (w watchers) add(ctx context.Context, q watch.Request) error {
	// Watch checks the request too, but an invalid or unauthorized watcher must not wait for memory or take any.
	if err := q.Check(); err != nil {
		return err
	}

	release, err := w.account.AwaitWatcherMemory(ctx, int64(watcherOverhead+keyCopies*(len(q.Key)+len(q.End))))
	if err != nil {
		return err
	}
	q.OnEnd = release

	_, err = w.Watch(ctx, q)
	if err != nil {
		release()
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

// send sends one response. If the watcher accepts fragments, a large response is split, and all parts but the last have
// the fragment flag set.
func (s *watchServer) send(stream pb.Watch_WatchServer, w *watch.Stream, r *watch.Response) error {
	if errors.Is(r.Err, watch.ErrTooLarge) {
		r.Err = grpclimit.Account(stream.Context()).LogRejection(r.Err)
	}
	// The events of a very large revision are not in r. sendLarge reads them from the store.
	if r.Large != nil {
		return s.sendLarge(stream, w, new(*r)) // copy r, so that it does not escape to the heap in the common case
	}

	maximum := math.MaxInt
	if r.Request != nil && r.Request.Fragment {
		maximum = s.limits.RequestBytes
	}

	head := wire.AppendHead(make([]byte, 0, wire.HeadBytes), s.services.Header(), r)
	events := r.Events
	for {
		f := wire.NextFragment(events, r.Request, maximum)
		events = events[f.Len():]

		err := grpclimit.SendEncoded(stream, len(head)+f.MemoryBytes(), func(*admission.Slot) (mem.BufferSlice, error) {
			return f.Encode(head, w, len(events) > 0)
		})
		if err != nil || len(events) == 0 {
			return err
		}
	}
}
