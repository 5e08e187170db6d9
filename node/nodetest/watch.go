package nodetest

import (
	"context"
	"fmt"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
)

// Watch is a client's watch stream. Its methods fail the test if the stream ends, so use Stream directly to test the
// end of a stream.
type Watch struct {
	Stream pb.Watch_WatchClient
	t      testing.TB
}

// OpenWatch opens a stream without watchers.
func OpenWatch(ctx context.Context, t testing.TB, conn *grpc.ClientConn) *Watch {
	t.Helper()
	stream, err := pb.NewWatchClient(conn).Watch(ctx)
	NoError(t, err)
	return &Watch{Stream: stream, t: t}
}

// Create requests a watcher and returns the next response.
func (w *Watch) Create(r *pb.WatchCreateRequest) *pb.WatchResponse {
	w.t.Helper()
	create := &pb.WatchRequest_CreateRequest{CreateRequest: r}
	NoError(w.t, w.Stream.Send(&pb.WatchRequest{RequestUnion: create}))
	return w.Next()
}

// Next returns the next response.
func (w *Watch) Next() *pb.WatchResponse {
	w.t.Helper()
	r, err := w.Stream.Recv()
	if err != nil {
		w.t.Fatalf("watch: %v", err)
	}
	return r
}

// Events receives at least n events, and describes each like "PUT k=new@3 was old@2".
func (w *Watch) Events(n int) []string {
	w.t.Helper()
	var all []string
	for len(all) < n {
		for _, e := range w.Next().GetEvents() {
			line := fmt.Sprintf("%s %s=%s@%d", e.Type, e.Kv.Key, e.Kv.Value, e.Kv.ModRevision)
			if e.PrevKv != nil {
				line += fmt.Sprintf(" was %s@%d", e.PrevKv.Value, e.PrevKv.ModRevision)
			}
			all = append(all, line)
		}
	}

	return all
}
