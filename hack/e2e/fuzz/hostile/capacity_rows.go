package main

import (
	"context"
	"errors"
	"fmt"
	"io"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
)

// row is a request whose size is the number of keys, unless its name says otherwise.
type row struct {
	name    string
	request func(ctx context.Context, s *store, size int) error
	removes bool // the keys; only the last row of a suite may
}

// suite is a set of rows that use the same keys.
type suite struct {
	data data
	// promised is the size that a member with 256 MiB must serve. It grows with the memory.
	promised int
	rows     []row
}

// thirdOfPods is the number of Pods whose values take a third of 256 MiB.
const thirdOfPods = 256 << 20 / 3 / 10_000

// suites returns all rows. A small key counts about 300 bytes in a response.
func suites() []suite {
	pods := data{valueBytes: 10_000}
	small := data{valueBytes: 16}

	return []suite{
		{pods, thirdOfPods, []row{
			{name: "page of Pods at an earlier revision", request: listPage},
			{name: "list of Pods", request: listAll},
			{name: "list of Pods in a transaction", request: listInTxn},
			{name: "list of Pods in four parts at once", request: listInParts},
			{name: "list of Pods as a stream", request: listAsStream},
			{name: "watch of the history of Pods", request: watchHistory},
		}},
		{pods, thirdOfPods, []row{
			{"delete Pods with prev_kv", deleteWithValues, true},
		}},
		{pods, thirdOfPods, []row{
			{"delete Pods that are watched", deleteWatched, true},
		}},
		{small, 290_000, []row{
			{name: "list of small keys", request: listAll},
			{"delete small keys", deleteAll, true},
		}},
		{data{small.valueBytes, true}, 160_000, []row{
			{name: "list of a lease's keys", request: listLease},
			{"revoke a lease", revokeLease, true},
		}},
		{data{}, 100_000, []row{
			{name: "watchers on 10 streams", request: watchersOnFewStreams},
		}},
		{data{}, 2000, []row{
			{name: "watchers with a stream each", request: watchersOnStreams},
		}},
		{data{}, 900, []row{
			{name: "watchers with a connection each", request: watchersOnConnections},
		}},
	}
}

func allPods() *pb.RangeRequest {
	return &pb.RangeRequest{Key: []byte(podPrefix), RangeEnd: []byte(podPrefixEnd)}
}

// complete returns the error of a request, or one that says that its response is incomplete.
func complete(err error, got, want int) error {
	if err == nil && got != want {
		return fmt.Errorf("the response has %d keys or events, want %d", got, want)
	}
	return err
}

// listPage reads as a kube-apiserver does.
func listPage(ctx context.Context, s *store, size int) error {
	request := allPods()
	request.Limit = int64(size)
	request.Revision = s.revision

	response, err := pb.NewKVClient(s.conn).Range(ctx, request)
	return complete(err, len(response.GetKvs()), size)
}

func listAll(ctx context.Context, s *store, size int) error {
	response, err := pb.NewKVClient(s.conn).Range(ctx, allPods())
	return complete(err, len(response.GetKvs()), size)
}

func listInTxn(ctx context.Context, s *store, size int) error {
	read := rangeOp(allPods())
	response, err := pb.NewKVClient(s.conn).Txn(ctx, &pb.TxnRequest{Success: []*pb.RequestOp{read}})
	if err != nil {
		return err
	}
	return complete(nil, len(response.Responses[0].GetResponseRange().GetKvs()), size)
}

func listInParts(ctx context.Context, s *store, size int) error {
	const parts = 4
	var readers errgroup.Group
	for part := range parts {
		first, end := size*part/parts, size*(part+1)/parts
		readers.Go(func() error {
			request := &pb.RangeRequest{Key: podKey(first), RangeEnd: podKey(end)}
			response, err := pb.NewKVClient(s.conn).Range(ctx, request)
			return complete(err, len(response.GetKvs()), end-first)
		})
	}
	return readers.Wait()
}

func listAsStream(ctx context.Context, s *store, size int) error {
	stream, err := pb.NewKVClient(s.conn).RangeStream(ctx, allPods())
	got := 0
	for err == nil {
		var chunk *pb.RangeStreamResponse
		chunk, err = stream.Recv()
		got += len(chunk.GetRangeResponse().GetKvs())
	}

	if errors.Is(err, io.EOF) {
		err = nil
	}
	return complete(err, got, size)
}

func watchHistory(ctx context.Context, s *store, size int) error {
	request := &pb.WatchCreateRequest{Key: []byte(podPrefix), RangeEnd: []byte(podPrefixEnd), StartRevision: 1}
	stream, err := openWatchers(ctx, s.conn, request, 1)
	if err != nil {
		return err
	}
	return receiveEvents(stream, size)
}

func deleteAll(ctx context.Context, s *store, size int) error {
	request := &pb.DeleteRangeRequest{Key: []byte(podPrefix), RangeEnd: []byte(podPrefixEnd)}
	response, err := pb.NewKVClient(s.conn).DeleteRange(ctx, request)
	return complete(err, int(response.GetDeleted()), size)
}

func deleteWithValues(ctx context.Context, s *store, size int) error {
	request := &pb.DeleteRangeRequest{Key: []byte(podPrefix), RangeEnd: []byte(podPrefixEnd), PrevKv: true}
	response, err := pb.NewKVClient(s.conn).DeleteRange(ctx, request)
	return complete(err, len(response.GetPrevKvs()), size)
}

// deleteWatched deletes keys that are watched as a kube-apiserver does: with previous values, and without fragments.
func deleteWatched(ctx context.Context, s *store, size int) error {
	request := &pb.WatchCreateRequest{Key: []byte(podPrefix), RangeEnd: []byte(podPrefixEnd), PrevKv: true}
	stream, err := openWatchers(ctx, s.conn, request, 1)
	if err != nil {
		return err
	}

	if err := deleteAll(ctx, s, size); err != nil {
		return err
	}
	return receiveEvents(stream, size)
}

func listLease(ctx context.Context, s *store, size int) error {
	request := &pb.LeaseTimeToLiveRequest{ID: storedLease, Keys: true}
	response, err := pb.NewLeaseClient(s.conn).LeaseTimeToLive(ctx, request)
	return complete(err, len(response.GetKeys()), size)
}

func revokeLease(ctx context.Context, s *store, _ int) error {
	if _, err := pb.NewLeaseClient(s.conn).LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: storedLease}); err != nil {
		return err
	}

	request := allPods()
	request.CountOnly = true
	response, err := pb.NewKVClient(s.conn).Range(ctx, request)
	return complete(err, int(response.GetCount()), 0)
}

func watchersOnFewStreams(ctx context.Context, s *store, size int) error {
	return s.notifyWatchers(ctx, 1, 10, size/10)
}

// watchersOnStreams puts 100 streams on each connection.
func watchersOnStreams(ctx context.Context, s *store, size int) error {
	return s.notifyWatchers(ctx, size/100, size/100*100, 1)
}

func watchersOnConnections(ctx context.Context, s *store, size int) error {
	return s.notifyWatchers(ctx, size, size, 1)
}

// notifyWatchers spreads streams over new connections, creates watchers of one key on each, and puts that key. Every
// watcher must receive the event.
func (s *store) notifyWatchers(ctx context.Context, connections, streams, watchersEach int) error {
	conns := make([]*grpc.ClientConn, connections)
	for i := range conns {
		conn, err := s.dial()
		if err != nil {
			return err
		}
		defer conn.Close()
		conns[i] = conn
	}

	request := &pb.WatchCreateRequest{Key: podKey(0)}
	open := make([]pb.Watch_WatchClient, streams)
	openers, opening := errgroup.WithContext(ctx)
	openers.SetLimit(8)
	for i := 0; i < streams && opening.Err() == nil; i++ {
		openers.Go(func() (err error) {
			open[i], err = openWatchers(ctx, conns[i%connections], request, watchersEach)
			return err
		})
	}
	if err := errors.Join(openers.Wait(), ctx.Err()); err != nil {
		return err
	}

	change := &pb.PutRequest{Key: podKey(0), Value: []byte("changed")}
	if _, err := pb.NewKVClient(s.conn).Put(ctx, change); err != nil {
		return err
	}

	var receivers errgroup.Group
	for _, stream := range open {
		receivers.Go(func() error { return receiveEvents(stream, watchersEach) })
	}
	return receivers.Wait()
}

// openWatchers opens a stream, and creates a number of equal watchers on it, a hundred at a time.
func openWatchers(
	ctx context.Context, conn *grpc.ClientConn, r *pb.WatchCreateRequest, n int,
) (pb.Watch_WatchClient, error) {
	stream, err := pb.NewWatchClient(conn).Watch(ctx)
	if err != nil {
		return nil, err
	}

	request := createWatch(r)
	for ; n > 0; n -= 100 {
		for range min(n, 100) {
			_ = stream.Send(request) // Recv returns the reason of a failure
		}
		for range min(n, 100) {
			if _, err := nextResponse(stream); err != nil {
				return nil, err
			}
		}
	}
	return stream, nil
}

// receiveEvents reads a number of events.
func receiveEvents(stream pb.Watch_WatchClient, want int) error {
	got := 0
	for got < want {
		response, err := nextResponse(stream)
		if err != nil {
			return err
		}
		got += len(response.Events)
	}
	return complete(nil, got, want)
}

// nextResponse returns the next response of a stream. The cancellation of a watcher is an error.
func nextResponse(stream pb.Watch_WatchClient) (*pb.WatchResponse, error) {
	response, err := stream.Recv()
	if response.GetCanceled() {
		return nil, fmt.Errorf("a watcher was canceled: %s", response.CancelReason)
	}
	return response, err
}
