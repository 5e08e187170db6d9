package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
)

// slowClient is a client that sends requests and does not read the responses.
type slowClient struct {
	name   string
	method string
	// request is sent that many times, each time on a new stream.
	request proto.Message
	times   int
}

// TestUnreadAnswers: responses that clients do not read use no more memory than the quota allows, for every kind of
// request. Other clients are served meanwhile.
func TestUnreadAnswers(t *testing.T) {
	everything := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("large/"), RangeEnd: []byte("large0"), StartRevision: 1}}}
	readOne := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte("large/0")}}}
	for _, g := range []slowClient{
		{"writes that read", pb.KV_Txn_FullMethodName, &pb.TxnRequest{Success: []*pb.RequestOp{opPut("k", "v"), readOne}}, 1500},
		{"keys of a lease", pb.Lease_LeaseTimeToLive_FullMethodName, &pb.LeaseTimeToLiveRequest{ID: 7, Keys: true}, 1500},
		{"gets", pb.KV_Range_FullMethodName, &pb.RangeRequest{Key: []byte("large/0")}, 1500},
		{"ranges", pb.KV_Range_FullMethodName, &pb.RangeRequest{Key: []byte("large/"), RangeEnd: []byte("large0"), Limit: 10}, 300},
		{"streamed ranges", pb.KV_RangeStream_FullMethodName, &pb.RangeRequest{Key: []byte("large/"), RangeEnd: []byte("large0")}, 1500},
		{"watchers", pb.Watch_Watch_FullMethodName, everything, 1500},
	} {
		t.Run(g.name, func(t *testing.T) {
			p := memberProcess(t, "true")
			kv := pb.NewKVClient(p.dial(t))
			for i := range 20 {
				put(t, kv, fmt.Sprintf("large/%d", i), strings.Repeat("x", 1<<20))
			}
			p.leaseWithLongKeys(t, 7)
			g.send(t, p.dial(t, grpc.WithInitialWindowSize(1<<16), grpc.WithInitialConnWindowSize(1<<16)))
			for i := range 1000 {
				key := fmt.Sprintf("small/%d", i)
				put(t, kv, key, "value")
				if got := get(t, kv, key); got != "value" {
					t.Fatalf("%s is %q", key, got)
				}
			}
			p.checkPeakMemory(t)
		})
	}
}

// leaseWithLongKeys grants a lease with 1 MiB of keys.
func (p process) leaseWithLongKeys(t *testing.T, id int64) {
	t.Helper()
	conn := p.dial(t)
	_, err := pb.NewLeaseClient(conn).LeaseGrant(testContext(t), &pb.LeaseGrantRequest{ID: id, TTL: 600})
	for i := 0; i < 16 && err == nil; i++ {
		_, err = pb.NewKVClient(conn).Put(testContext(t), &pb.PutRequest{Key: fmt.Appendf(nil, "leased/%065536d", i), Lease: id})
	}
	if err != nil {
		t.Fatal(err)
	}
}

// checkPeakMemory checks that the member has stayed near its memory limit.
func (p process) checkPeakMemory(t *testing.T) {
	t.Helper()
	if peak := p.peakMemory(t); peak > processMemory+processMemory/8 {
		t.Errorf("the member took %d MiB, its limit is %d", peak>>20, processMemory>>20)
	}
}

// TestClientMemoryOverJSON: unread responses and unfinished requests over JSON use no more memory than the quota allows either.
func TestClientMemoryOverJSON(t *testing.T) {
	for name, send := range map[string]func(t *testing.T, p process){
		"unread JSON": func(t *testing.T, p process) {
			const body = `{"key":"bGFyZ2Uv","range_end":"bGFyZ2Uw","limit":5}` // large/ to large0
			p.post(t, 80, 8, "/v3/kv/range", len(body), body)
		},
		"unfinished JSON": func(t *testing.T, p process) {
			const size = 3_900_000
			p.post(t, 150, 150, "/v3/kv/put", size, `{"key":"YQ==","value":"`+strings.Repeat("A", size-100))
		},
	} {
		t.Run(name, func(t *testing.T) {
			p := memberProcess(t, "true")
			kv := pb.NewKVClient(p.dial(t))
			for i := range 5 {
				put(t, kv, fmt.Sprintf("large/%d", i), strings.Repeat("x", 1<<20))
			}
			send(t, p)
			put(t, kv, "small", "value")
			p.checkPeakMemory(t)
		})
	}
}

// post sends a request on each connection, atATime of them concurrently. It returns when the member has begun to
// respond to each request, or after 5 s.
func (p process) post(t *testing.T, connections, atATime int, path string, length int, body string) {
	t.Helper()
	var all sync.WaitGroup
	turns := make(chan struct{}, atATime)
	for range connections {
		turns <- struct{}{}
		c, err := net.Dial("tcp", p.addresses[0])
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		small := c.(*net.TCPConn).SetReadBuffer(4 << 10) // otherwise the kernel buffers much of the response
		if err := errors.Join(small, c.SetDeadline(time.Now().Add(5*time.Second))); err != nil {
			t.Fatal(err)
		}
		all.Go(func() {
			defer func() { <-turns }()
			_, _ = fmt.Fprintf(c, "POST %s HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s", path, length, body)
			_, _ = c.Read(make([]byte, 1)) // the member may reject the request, or wait for the rest of it
		})
	}
	all.Wait()
}

func (g slowClient) send(t *testing.T, c *grpc.ClientConn) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	t.Cleanup(cancel)
	for i := range g.times {
		s, err := c.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, g.method)
		if err == nil {
			err = s.SendMsg(g.request)
		}
		if err != nil {
			t.Fatalf("request %d: %v", i, err)
		}
		if g.method != pb.Watch_Watch_FullMethodName {
			if err := s.CloseSend(); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// TestWatchedKeys: the keys of a watcher count towards the quota until the watcher is canceled or its stream ends. A
// watcher whose keys exceed the quota is rejected.
func TestWatchedKeys(t *testing.T) {
	const quotaBytes = 16 << 20
	b, _ := single(t, func(c *Config) { c.Limits.QuotaBytes = quotaBytes })
	used := b.members["a"].servers.quota.Used
	ctx, cancel := context.WithCancel(testContext(t))
	defer cancel()
	w, err := pb.NewWatchClient(b.dial("a")).Watch(ctx)
	if err != nil {
		t.Fatal(err)
	}
	send := func(r *pb.WatchRequest) *pb.WatchResponse {
		t.Helper()
		if err := w.Send(r); err != nil {
			t.Fatal(err)
		}
		answer, err := w.Recv()
		if err != nil {
			t.Fatal(err)
		}
		return answer
	}
	create := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: make([]byte, 1<<20)}}}
	created := int64(0)
	answer := send(create)
	for ; !answer.Canceled; answer = send(create) {
		if created++; created<<20 > quotaBytes {
			t.Fatalf("%d watchers with keys of 1 MiB were created", created)
		}
	}
	if full := used(); created == 0 || full < created<<20 || answer.CancelReason != "etcdserver: too many requests" {
		t.Errorf("%d watchers were created, %d bytes are used, the next one is rejected with %q", created, full, answer.CancelReason)
	}
	send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: &pb.WatchCancelRequest{WatchId: 0}}})
	if answer := send(create); answer.Canceled {
		t.Errorf("after another watcher was canceled: %q", answer.CancelReason)
	}
	cancel()
	b.wait("the release of the memory", func() error {
		if left := used(); left > 1<<20 {
			return fmt.Errorf("%d bytes are used", left)
		}
		return nil
	})
}
