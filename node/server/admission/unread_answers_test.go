package admission_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/proto"

	"raftsman.dev/node/nodetest"
)

// slowClient is a client that sends requests and does not read the responses.
type slowClient struct {
	name   string
	method string
	// request is sent that many times, each time on a new stream.
	request proto.Message
	times   int
}

// TestUnreadAnswers: responses that clients do not read use no more than the request memory, for every kind of
// request. Other clients are served meanwhile.
func TestUnreadAnswers(t *testing.T) {
	t.Parallel()
	nodetest.SkipUnderRace(t)

	everything := &pb.WatchRequest{
		RequestUnion: &pb.WatchRequest_CreateRequest{
			CreateRequest: &pb.WatchCreateRequest{Key: []byte("large/"), RangeEnd: []byte("large0"), StartRevision: 1},
		},
	}

	readOne := nodetest.OpGet("large/0")
	for _, client := range []slowClient{
		{
			"writes that read",
			pb.KV_Txn_FullMethodName,
			&pb.TxnRequest{Success: []*pb.RequestOp{nodetest.OpPut("k", "v"), readOne}},
			1500,
		},
		{
			"keys of a lease",
			pb.Lease_LeaseTimeToLive_FullMethodName,
			&pb.LeaseTimeToLiveRequest{ID: 7, Keys: true},
			1500,
		},
		{"gets", pb.KV_Range_FullMethodName, &pb.RangeRequest{Key: []byte("large/0")}, 1500},
		{
			"ranges",
			pb.KV_Range_FullMethodName,
			&pb.RangeRequest{Key: []byte("large/"), RangeEnd: []byte("large0"), Limit: 10},
			300,
		},
		{
			"streamed ranges",
			pb.KV_RangeStream_FullMethodName,
			&pb.RangeRequest{Key: []byte("large/"), RangeEnd: []byte("large0")},
			1500,
		},
		{"watchers", pb.Watch_Watch_FullMethodName, everything, 1500},
	} {
		t.Run(client.name, func(t *testing.T) {
			t.Parallel()
			p := nodetest.StartProcess(t)
			kv := pb.NewKVClient(p.Dial())
			for i := range 20 {
				nodetest.Put(t, kv, fmt.Sprintf("large/%d", i), strings.Repeat("x", 1<<20))
			}

			leaseWithLongKeys(t, p, 7)
			client.send(t, p.Dial(grpc.WithInitialWindowSize(1<<16), grpc.WithInitialConnWindowSize(1<<16)))
			for i := range 1000 {
				key := fmt.Sprintf("small/%d", i)
				nodetest.Put(t, kv, key, "value")
				if got := nodetest.Get(t, kv, key); got != "value" {
					t.Fatalf("%s is %q", key, got)
				}
			}

			p.CheckPeakMemory()
		})
	}
}

// TestUnreadFragments: a watcher does not read a deletion with too many events for its queue. Besides two messages, its
// stream holds a fragment and the next event, each with a large previous value.
func TestUnreadFragments(t *testing.T) {
	const valueBytes = 1400_000
	cluster := nodetest.StartCluster(t, nil, "a")
	kv := cluster.KV("a")
	for i := range 6 {
		nodetest.Put(t, kv, fmt.Sprint("k/large", i), strings.Repeat("x", valueBytes))
	}
	for batch := range 6 {
		puts := nodetest.Ops(100, func(i int) *pb.RequestOp {
			return nodetest.OpPut(fmt.Sprint("k/small", batch, i), "")
		})
		_, err := kv.Txn(nodetest.Context(t), &pb.TxnRequest{Success: puts})
		nodetest.NoError(t, err)
	}

	deleted, err := kv.DeleteRange(nodetest.Context(t), &pb.DeleteRangeRequest{Key: []byte("k"), RangeEnd: []byte("l")})
	nodetest.NoError(t, err)

	create := &pb.WatchCreateRequest{
		Key:           []byte("k"),
		RangeEnd:      []byte("l"),
		StartRevision: deleted.Header.Revision,
		PrevKv:        true,
		Fragment:      true,
	}
	watcher := slowClient{
		method:  pb.Watch_Watch_FullMethodName,
		request: &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}},
		times:   1,
	}
	conn, err := grpc.NewClient(cluster.Member("a").ClientAddress(),
		grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithInitialWindowSize(1<<16))
	nodetest.NoError(t, err)
	defer conn.Close()

	watcher.send(t, conn)
	awaitCharge(t, cluster, 4*valueBytes, math.MaxInt32)
	conn.Close()
	awaitCharge(t, cluster, 0, valueBytes)
}

// TestUnfinishedHeaders: short fields of an HTTP header take about 100 bytes each before any handler sees them.
func TestUnfinishedHeaders(t *testing.T) {
	const fields = 3000
	cluster := nodetest.StartCluster(t, nil, "a")
	c, err := net.Dial("tcp", cluster.Member("a").ClientAddress())
	nodetest.NoError(t, err)
	defer c.Close()

	request := []byte("GET /version HTTP/1.1\r\nHost: localhost\r\n")
	for i := range fields {
		request = fmt.Appendf(request, "%x:\n", i)
	}
	_, err = c.Write(request)
	nodetest.NoError(t, err)
	awaitCharge(t, cluster, 100*fields, math.MaxInt32)

	_, err = io.WriteString(c, "\r\n")
	nodetest.NoError(t, err)
	awaitCharge(t, cluster, 0, 50*fields)
}

// awaitCharge waits until the clients of member a are charged between least and most bytes.
func awaitCharge(t *testing.T, cluster *nodetest.Cluster, least, most float64) {
	t.Helper()
	nodetest.Eventually(t, fmt.Sprintf("a charge of %.0f to %.0f bytes", least, most), func() error {
		if charged := cluster.Metric("a", "raftsman_request_memory_bytes"); charged < least || charged > most {
			return fmt.Errorf("it is %.0f", charged)
		}
		return nil
	})
}

// leaseWithLongKeys grants a lease with 1 MiB of keys.
func leaseWithLongKeys(t *testing.T, p *nodetest.Process, id int64) {
	t.Helper()
	conn := p.Dial()
	_, err := pb.NewLeaseClient(conn).LeaseGrant(nodetest.Context(t), &pb.LeaseGrantRequest{ID: id, TTL: 600})
	for i := 0; i < 128 && err == nil; i++ {
		_, err = pb.NewKVClient(conn).Put(nodetest.Context(t), &pb.PutRequest{
			Key:   fmt.Appendf(nil, "leased/%08000d", i),
			Lease: id,
		})
	}
	nodetest.NoError(t, err)
}

// TestClientMemoryOverJSON: unread responses and unfinished requests over JSON use no more than the request memory
// either.
func TestClientMemoryOverJSON(t *testing.T) {
	t.Parallel()
	nodetest.SkipUnderRace(t)

	for name, send := range map[string]func(t *testing.T, p *nodetest.Process){
		"unread JSON": func(t *testing.T, p *nodetest.Process) {
			const body = `{"key":"bGFyZ2Uv","range_end":"bGFyZ2Uw","limit":5}` // large/ to large0
			post(t, p, 80, "/v3/kv/range", len(body), body)
		},
		"unfinished JSON": func(t *testing.T, p *nodetest.Process) {
			const size = 3_900_000
			post(t, p, 150, "/v3/kv/put", size, `{"key":"YQ==","value":"`+strings.Repeat("A", size-100))
		},
	} {
		t.Run(name, func(t *testing.T) {
			p := nodetest.StartProcess(t)
			kv := pb.NewKVClient(p.Dial())
			for i := range 5 {
				nodetest.Put(t, kv, fmt.Sprintf("large/%d", i), strings.Repeat("x", 1<<20))
			}
			send(t, p)
			nodetest.Put(t, kv, "small", "value")
			p.CheckPeakMemory()
		})
	}
}

// post sends a request on each connection. It returns when the member has begun to respond to each request, or after
// 3 s.
func post(t *testing.T, p *nodetest.Process, connections int, path string, length int, body string) {
	t.Helper()
	var all sync.WaitGroup
	for range connections {
		c, err := net.Dial("tcp", p.ClientAddress)
		nodetest.NoError(t, err)
		t.Cleanup(func() { c.Close() })
		small := c.(*net.TCPConn).SetReadBuffer(4 << 10) // otherwise the kernel buffers much of the response
		nodetest.NoError(t, errors.Join(small, c.SetDeadline(time.Now().Add(3*time.Second))))

		all.Go(func() {
			_, _ = fmt.Fprintf(c, "POST %s HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s",
				path, length, body)
			_, _ = c.Read(make([]byte, 1)) // the member may reject the request, or wait for the rest of it
		})
	}

	all.Wait()
}

func (client slowClient) send(t *testing.T, c *grpc.ClientConn) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	t.Cleanup(cancel)
	for i := range client.times {
		s, err := c.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, client.method)
		if err == nil {
			err = s.SendMsg(client.request)
		}
		if err != nil && !errors.Is(err, io.EOF) { // the member may have rejected the stream already
			t.Fatalf("request %d: %v", i, err)
		}
		if client.method != pb.Watch_Watch_FullMethodName {
			nodetest.NoError(t, s.CloseSend())
		}
	}
}

// TestUnreadAnswersThatGrew: responses stay within the request memory even if they are larger than when their memory
// was reserved.
func TestUnreadAnswersThatGrew(t *testing.T) {
	t.Parallel()
	nodetest.SkipUnderRace(t)

	p := nodetest.StartProcess(t)
	kv := pb.NewKVClient(p.Dial())
	unread := p.Dial(grpc.WithInitialWindowSize(1<<16), grpc.WithInitialConnWindowSize(1<<16))

	grow := slowClient{
		method:  pb.KV_Put_FullMethodName,
		request: &pb.PutRequest{Key: []byte("k"), Value: make([]byte, 1<<20)},
		times:   1,
	}
	read := slowClient{
		method:  pb.KV_Txn_FullMethodName,
		request: &pb.TxnRequest{Success: []*pb.RequestOp{nodetest.OpPut("a", ""), nodetest.OpGet("k")}},
		times:   300,
	}
	for range 8 {
		nodetest.Put(t, kv, "k", "small")
		grow.send(t, unread)
		read.send(t, unread)
	}

	nodetest.Put(t, kv, "k", "small")
	p.CheckPeakMemory()
}
