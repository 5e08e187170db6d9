//go:build linux

package kernel

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	smallMemory = 128 << 20
	// The kernel grows the buffers of a socket that has carried much data, so fewClients first transfer large values.
	fewClients = 100
	// manyClients is close to the most watchers that smallMemory allows. Even their small buffers exceed the reserve.
	manyClients = 500
	// initialWindow is a little less than what Linux lets a new connection send before the receiver reads.
	initialWindow = 60 << 10
)

// TestDeadWatchers: the machine of the watchers dies, while their keys keep changing.
func TestDeadWatchers(t *testing.T) {
	for _, c := range []struct {
		name         string
		listAndWatch func(*machine)
		clients      int
		listedKeys   int
	}{
		{"gRPC", (*machine).watchOverGRPC, fewClients, 5},
		{"HTTP", (*machine).watchOverHTTP, fewClients, 5},
		{"many", (*machine).watchOverGRPC, manyClients, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			m := start(t, smallMemory)
			m.must(m.put(t.Context(), c.listedKeys))
			watchers := &machine{member: m}
			for range c.clients {
				c.listAndWatch(watchers)
			}

			// A small event is sent at once, whereas a large one waits for request memory.
			watchers.die()
			m.requireSocketsWithin(m.reserve, func(ctx context.Context) error {
				return errors.Join(m.putValues(ctx, 20, 5_000), m.put(ctx, 10))
			})
		})
	}
}

// TestBurst: all clients send a large put while the member is paused, as by CPU throttling. That is more than the
// member's memory, so it may reject some of them. Its receive buffers exceed the reserve for a moment, but it must
// survive.
func TestBurst(t *testing.T) {
	t.Run("few", func(t *testing.T) { testBurst(t, fewClients, 1_000_000) })
	t.Run("many", func(t *testing.T) { testBurst(t, manyClients, 1) })
}

// testBurst runs TestBurst with clients that have sent a request of firstBytes before.
func testBurst(t *testing.T, clients, firstBytes int) {
	m := start(t, smallMemory)
	put := &pb.PutRequest{Key: key(0), Value: randomValue(1_000_000)}

	first := &pb.Compare_Value{Value: put.Value[:firstBytes]}
	compare := &pb.Compare{Key: put.Key, Target: pb.Compare_VALUE, TargetUnion: first}
	var writers []pb.KVClient
	for range clients {
		kv := pb.NewKVClient(m.connect(m.dial))
		_, err := kv.Txn(t.Context(), &pb.TxnRequest{Compare: []*pb.Compare{compare}})
		m.must(err)
		writers = append(writers, kv)
	}

	var served atomic.Int64
	tick := time.Tick(sampleEvery)
	m.must(m.Process(0).Signal(unix.SIGSTOP))
	m.requireSocketsWithin(smallMemory, func(ctx context.Context) error {
		var all errgroup.Group
		for _, kv := range writers {
			all.Go(func() error {
				_, err := kv.Put(ctx, put)
				if err == nil {
					served.Add(1)
				}
				if status.Code(err) == codes.ResourceExhausted {
					return nil
				}
				return err
			})
		}

		// The member continues when its buffers are full.
		for full := uint64(clients) * initialWindow; m.stat("sock") < full && ctx.Err() == nil; {
			<-tick
		}
		return errors.Join(m.Process(0).Signal(unix.SIGCONT), all.Wait())
	})

	if served.Load() == 0 {
		t.Error("the member has rejected all puts of the burst")
	}
	m.must(m.put(t.Context(), 1))
}

// machine is a set of client connections that can go silent together.
type machine struct {
	*member
	mu      sync.Mutex
	sockets []*net.TCPConn
}

func (c *machine) dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := c.member.dial(ctx, address)
	if err != nil {
		return nil, err
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	c.sockets = append(c.sockets, conn.(*net.TCPConn))
	return conn, nil
}

// die makes the kernel drop all packets for the connections, so that it acknowledges none.
func (c *machine) die() {
	c.mu.Lock()
	defer c.mu.Unlock()

	dropAll := unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K}}
	for _, socket := range c.sockets {
		raw, err := socket.SyscallConn()
		c.must(err)
		controlled := raw.Control(func(fd uintptr) {
			err = unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &dropAll)
		})
		c.must(errors.Join(controlled, err))
	}
}

// watchOverGRPC opens a connection, lists the keys on it, and watches them.
func (c *machine) watchOverGRPC() {
	conn := c.connect(c.dial)
	_, err := pb.NewKVClient(conn).Range(c.t.Context(), &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")})
	c.must(err)

	stream, err := pb.NewWatchClient(conn).Watch(c.t.Context())
	c.must(err)
	create := &pb.WatchCreateRequest{Key: []byte("k"), RangeEnd: []byte("l")}
	c.must(stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}))
	_, err = stream.Recv()
	c.must(err)
}

// watchOverHTTP is watchOverGRPC for the JSON gateway.
func (c *machine) watchOverHTTP() {
	client := &http.Client{Transport: &http.Transport{
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) { return c.dial(ctx, address) },
	}}
	post := func(path string, message any) io.Reader {
		body, err := json.Marshal(message)
		c.must(err)
		url := c.URLs()[0] + path
		request, err := http.NewRequestWithContext(c.t.Context(), http.MethodPost, url, bytes.NewReader(body))
		c.must(err)

		response, err := client.Do(request)
		c.must(err)
		c.t.Cleanup(func() { _ = response.Body.Close() }) // the test has read what it needs
		if response.StatusCode != http.StatusOK {
			c.t.Fatalf("POST %s has the status %s, want 200", path, response.Status)
		}
		return response.Body
	}

	keys := map[string][]byte{"key": []byte("k"), "range_end": []byte("l")}
	_, err := io.Copy(io.Discard, post("/v3/kv/range", keys))
	c.must(err)

	var created any
	c.must(json.NewDecoder(post("/v3/watch", map[string]any{"create_request": keys})).Decode(&created))
}
