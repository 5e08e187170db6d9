//go:build integration

package integration

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"raftsman.dev/node/nodetest"
)

// These tests run a member as a separate process with a memory limit of 256 MiB. Each ends with CheckPeakMemory, which
// checks that the member's peak resident memory has stayed within that limit, whatever its clients did.
//
// Request memory is the part of that memory from which the member pays for requests, responses and watchers.

// A member concurrently serves several range pages that each take a third of its memory, such as a page of 8,900 Pods
// of 10 KB with 256 MiB. It must stay within its memory, and serve small requests on the same connection meanwhile.
func TestLargeRangePagesStayWithinMemory(t *testing.T) {
	nodetest.SkipUnderRace(t)

	const keys, valueBytes = 8900, 10_000
	p := nodetest.StartProcess(t)
	kv := pb.NewKVClient(p.Dial())
	value := strings.Repeat("x", valueBytes)
	for batch := range keys / 100 {
		puts := nodetest.Ops(100, func(i int) *pb.RequestOp {
			return nodetest.OpPut(fmt.Sprintf("pods/%d/%d", batch, i), value)
		})
		_, err := kv.Txn(nodetest.Context(t), &pb.TxnRequest{Success: puts})
		nodetest.NoError(t, err)
	}

	var pages sync.WaitGroup
	for range 3 {
		pages.Go(func() {
			page := &pb.RangeRequest{Key: []byte("pods/"), RangeEnd: []byte("pods0"), Limit: keys}
			r, err := kv.Range(t.Context(), page, grpc.MaxCallRecvMsgSize(1<<30))
			if err != nil || len(r.Kvs) != keys || string(r.Kvs[keys-1].Value) != value {
				t.Errorf("Range returned %d keys and error %v, want %d complete keys", len(r.GetKvs()), err, keys)
			}
		})
	}

	for range 20 {
		nodetest.Put(t, kv, "lease", "renewed")
	}
	pages.Wait()
	p.CheckPeakMemory()
}

// A transaction with many ignore_value puts on large values is rejected, because every member would have to copy all
// these values at once.
func TestIgnoreValuePutsAreBounded(t *testing.T) {
	nodetest.SkipUnderRace(t)

	p := nodetest.StartProcess(t)
	kv := pb.NewKVClient(p.Dial())

	keep := nodetest.Ops(100, func(i int) *pb.RequestOp {
		nodetest.Put(t, kv, fmt.Sprint(i), strings.Repeat("x", 1<<20))
		return &pb.RequestOp{
			Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: fmt.Append(nil, i), IgnoreValue: true}},
		}
	})

	_, err := kv.Txn(nodetest.Context(t), &pb.TxnRequest{Success: keep})
	if status.Code(err) != codes.InvalidArgument || !strings.Contains(err.Error(), "ignore_value") {
		t.Errorf("keeping 100 values: error = %v, want InvalidArgument that mentions ignore_value", err)
	}
	if _, err := kv.Txn(nodetest.Context(t), &pb.TxnRequest{Success: keep[:4]}); err != nil {
		t.Errorf("keeping 4 values: error = %v, want nil", err)
	}

	p.CheckPeakMemory()
}

// Many requests of 1.4 KB expand to 1.4 MB each, and then wait for the log. They must stay within the member's memory.
func TestCompressedFlood(t *testing.T) {
	nodetest.SkipUnderRace(t)
	member := nodetest.StartProcess(t)
	encoded, err := proto.Marshal(&pb.PutRequest{Key: []byte("k"), Value: make([]byte, 1_400_000)})
	nodetest.NoError(t, err)
	keys := pb.NewKVClient(dialCompressing(t, member.ClientAddress, fixedCompressor(gzipBytes(encoded))))
	ctx := nodetest.Context(t)
	small := &pb.PutRequest{Key: []byte("k")}

	// The compressor replaces every request with the large put above, so the content of small is irrelevant.
	var all sync.WaitGroup
	for range 400 {
		all.Go(func() {
			_, err := keys.Put(ctx, small)
			noRoom := status.Code(err) == codes.ResourceExhausted
			if err != nil && !noRoom {
				t.Errorf("Put: error = %v, want nil or ResourceExhausted", err)
			}
		})
	}
	all.Wait()

	nodetest.Expect(t, nil)(keys.Put(ctx, small))
	member.CheckPeakMemory()
}

// Responses that clients do not read use no more than the request memory, for every kind of request. Other clients are
// served meanwhile.
func TestUnreadResponsesStayWithinMemory(t *testing.T) {
	nodetest.SkipUnderRace(t)

	const lease = 7
	everything := &pb.WatchRequest{
		RequestUnion: &pb.WatchRequest_CreateRequest{
			CreateRequest: &pb.WatchCreateRequest{Key: []byte("large/"), RangeEnd: []byte("large0"), StartRevision: 1},
		},
	}

	// Each client sends its request so often that the responses, of 1 MiB or more each, far exceed the member's memory.
	readOne := nodetest.OpGet("large/0")
	for _, client := range []slowClient{
		{
			name:    "writes that read",
			method:  pb.KV_Txn_FullMethodName,
			request: &pb.TxnRequest{Success: []*pb.RequestOp{nodetest.OpPut("k", "v"), readOne}},
			times:   1500,
		},
		{
			name:    "keys of a lease",
			method:  pb.Lease_LeaseTimeToLive_FullMethodName,
			request: &pb.LeaseTimeToLiveRequest{ID: lease, Keys: true},
			times:   1500,
		},
		{
			name:    "gets",
			method:  pb.KV_Range_FullMethodName,
			request: &pb.RangeRequest{Key: []byte("large/0")},
			times:   1500,
		},
		{
			name:    "ranges",
			method:  pb.KV_Range_FullMethodName,
			request: &pb.RangeRequest{Key: []byte("large/"), RangeEnd: []byte("large0"), Limit: 10},
			times:   300,
		},
		{
			name:    "streamed ranges",
			method:  pb.KV_RangeStream_FullMethodName,
			request: &pb.RangeRequest{Key: []byte("large/"), RangeEnd: []byte("large0")},
			times:   1500,
		},
		{
			name:    "watchers",
			method:  pb.Watch_Watch_FullMethodName,
			request: everything,
			times:   1500,
		},
	} {
		t.Run(client.name, func(t *testing.T) {
			t.Parallel()
			p := nodetest.StartProcess(t)
			kv := pb.NewKVClient(p.Dial())
			for i := range 20 {
				nodetest.Put(t, kv, fmt.Sprintf("large/%d", i), strings.Repeat("x", 1<<20))
			}

			leaseWithLongKeys(t, p, lease)

			// The small flow control windows keep the responses in the member.
			client.send(t, p.Dial(grpc.WithStaticStreamWindowSize(1<<16), grpc.WithStaticConnWindowSize(1<<16)))
			for i := range 1000 {
				key := fmt.Sprintf("small/%d", i)
				nodetest.Put(t, kv, key, "value")
				if got := nodetest.Get(t, kv, key); got != "value" {
					t.Fatalf("Get(%s) = %q, want \"value\"", key, got)
				}
			}

			p.CheckPeakMemory()
		})
	}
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

// Unread responses and unfinished requests of the JSON gateway also use no more than the request memory.
func TestJSONClientsStayWithinMemory(t *testing.T) {
	nodetest.SkipUnderRace(t)

	for name, send := range map[string]func(t *testing.T, p *nodetest.Process){
		"unread JSON": func(t *testing.T, p *nodetest.Process) {
			const body = `{"key":"bGFyZ2Uv","range_end":"bGFyZ2Uw","limit":5}` // large/ to large0
			const connections = 80
			postWithoutReading(t, p, connections, "/v3/kv/range", len(body), body)
		},
		"unfinished JSON": func(t *testing.T, p *nodetest.Process) {
			const connections, contentLength = 150, 3_900_000
			unfinished := `{"key":"YQ==","value":"` + strings.Repeat("A", contentLength-100)
			postWithoutReading(t, p, connections, "/v3/kv/put", contentLength, unfinished)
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

// postWithoutReading sends a request on each connection, with length as its Content-Length. It returns when the member
// has begun to respond to each request, or after 3 s.
func postWithoutReading(t *testing.T, p *nodetest.Process, connections int, path string, length int, body string) {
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

// A member reserves memory for a response when it admits the request. Here the value is small at that time, but a put
// has made it large by the time the request is applied. The responses must still stay within the request memory.
func TestUnreadResponsesThatGrewStayWithinMemory(t *testing.T) {
	nodetest.SkipUnderRace(t)

	p := nodetest.StartProcess(t)
	kv := pb.NewKVClient(p.Dial())
	unread := p.Dial(grpc.WithStaticStreamWindowSize(1<<16), grpc.WithStaticConnWindowSize(1<<16))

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

// One connection starts gRPC requests that together exceed the member's memory, and completes none of them.
func TestUnfinishedRequestsStayWithinMemory(t *testing.T) {
	nodetest.SkipUnderRace(t)

	const streams, size = 400, 1_000_000
	p := nodetest.StartProcess(t)
	c, err := net.Dial("tcp", p.ClientAddress)
	nodetest.NoError(t, err)
	defer c.Close()

	go io.Copy(io.Discard, c)
	var headers bytes.Buffer
	for _, field := range []hpack.HeaderField{
		{Name: ":method", Value: "POST"},
		{Name: ":authority", Value: "a"},
		{Name: ":path", Value: pb.KV_Put_FullMethodName},
		{Name: "content-type", Value: "application/grpc"},
	} {
		nodetest.NoError(t, hpack.NewEncoder(&headers).WriteField(field))
	}

	// Each request announces size bytes in its gRPC prefix, and then stops one byte short.
	const uncompressed = 0
	prefix := binary.BigEndian.AppendUint32([]byte{uncompressed}, size)
	message := append(prefix, make([]byte, size-1)...)

	frames := http2.NewFramer(c, nil)
	_, err = io.WriteString(c, http2.ClientPreface)
	err = errors.Join(err, frames.WriteSettings())
	sent := uint32(0)

	for ; sent < streams && err == nil; sent++ { // on a slow machine the member may disconnect the client first
		const maxFrameBytes, endStream = 16 << 10, false
		stream := 2*sent + 1 // a client's streams have odd IDs
		err = frames.WriteHeaders(http2.HeadersFrameParam{
			StreamID:      stream,
			BlockFragment: headers.Bytes(),
			EndHeaders:    true,
		})
		for part := range slices.Chunk(message, maxFrameBytes) {
			err = errors.Join(err, frames.WriteData(stream, endStream, part))
		}
	}

	if sent*size < nodetest.ProcessMemory/2 {
		t.Fatalf("sent only %d requests before the error %v, want enough for half of the member's memory", sent, err)
	}

	nodetest.Put(t, pb.NewKVClient(p.Dial()), "small", "value")
	p.CheckPeakMemory()
}

// One request deletes more data than fits into the member's memory. A watcher with PrevKv receives all previous values
// in fragments. A watcher that does not accept fragments is canceled with a reason.
func TestWatchOfLargeDeletionNeedsFragments(t *testing.T) {
	nodetest.SkipUnderRace(t)

	const values, size = 250, 1 << 20
	p := nodetest.StartProcess(t)
	kv := pb.NewKVClient(p.Dial())
	for i := range values {
		nodetest.Put(t, kv, fmt.Sprintf("large/%03d", i), strings.Repeat("x", size))
	}

	watch := func(fragment bool) *nodetest.Watch {
		w := nodetest.OpenWatch(nodetest.Context(t), t, p.Dial())
		w.Create(&pb.WatchCreateRequest{
			Key:      []byte("large/"),
			RangeEnd: []byte("large0"),
			PrevKv:   true,
			Fragment: fragment,
		})
		return w
	}

	fragmented := watch(true)
	unfragmented := watch(false)
	_, err := kv.DeleteRange(nodetest.Context(t), &pb.DeleteRangeRequest{
		Key:      []byte("large/"),
		RangeEnd: []byte("large0"),
	})
	nodetest.NoError(t, err)

	got := 0
	for more := true; more; {
		r := fragmented.Next()
		for _, e := range r.GetEvents() {
			key := fmt.Sprintf("large/%03d", got)
			if string(e.GetKv().GetKey()) != key || len(e.GetPrevKv().GetValue()) != size {
				t.Fatalf("event %d has the key %s and %d bytes of previous value, want %s and %d",
					got, e.GetKv().GetKey(), len(e.GetPrevKv().GetValue()), key, size)
			}
			got++
		}
		more = r.GetFragment()
	}
	if got != values {
		t.Fatalf("the last fragment ends after %d events, want %d", got, values)
	}

	r := unfragmented.Next()
	checkEqual(t, "Canceled of the watcher without fragments", r.GetCanceled(), true)
	checkContains(t, "CancelReason", r.GetCancelReason(), "fragment")
	checkEqual(t, "number of events", len(r.GetEvents()), 0)

	p.CheckPeakMemory()
}
