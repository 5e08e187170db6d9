package grpclimit

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"net"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	"raftsman.dev/node/server/admission"
	"raftsman.dev/node/server/admission/fair"
)

// These tests run a gRPC server with a small request memory on a fake clock. Most of them use rawClient to misbehave at
// the level of HTTP/2 frames, and then compare the memory that admission control has charged with what is expected.

// testLimit is the size of the request memory.
const testLimit = 2 << 20

func asUser(net.Conn) fair.User { return fair.User{Class: fair.Normal} }

func newServer(memory int64) *Server {
	return NewServer(Config{
		Controller:      admission.New(admission.Config{MemoryBytes: memory, Connections: 2}),
		Credentials:     insecure.NewCredentials(),
		MaxMessageBytes: 4 << 20,
		Traffic:         &Traffic{},
		Status: func(err error) error {
			if errors.Is(err, admission.ErrFull) {
				return status.Error(codes.ResourceExhausted, err.Error())
			}
			return err
		},
	}, grpc.StaticStreamWindowSize(testLimit))
}

// server is a test server with admission control that listens on an in-memory network.
type server struct {
	pb.UnimplementedKVServer
	pb.UnimplementedWatchServer
	pb.UnimplementedLeaseServer
	controller *admission.Controller
	listener   *bufconn.Listener
	puts       atomic.Int64
	onPut      func(context.Context) error // may be nil
}

func (s *server) Put(ctx context.Context, _ *pb.PutRequest) (*pb.PutResponse, error) {
	s.puts.Add(1)
	if s.onPut != nil {
		return &pb.PutResponse{}, s.onPut(ctx)
	}
	return &pb.PutResponse{}, nil
}

// responseBytes is the size of the Range and Watch responses.
const responseBytes = testLimit / 2

func (s *server) Range(context.Context, *pb.RangeRequest) (*pb.RangeResponse, error) {
	return &pb.RangeResponse{Kvs: []*mvccpb.KeyValue{{Value: make([]byte, responseBytes)}}}, nil
}

// Watch sends one response and never reads a request.
func (s *server) Watch(w pb.Watch_WatchServer) error {
	err := w.Send(&pb.WatchResponse{CancelReason: strings.Repeat("x", responseBytes)})
	<-w.Context().Done()
	return err
}

// LeaseKeepAlive reads and discards all requests.
func (s *server) LeaseKeepAlive(l pb.Lease_LeaseKeepAliveServer) (err error) {
	for err == nil {
		_, err = l.Recv()
	}
	return err
}

// withServer runs test on a fake clock, and checks that no memory stays charged afterwards.
func withServer(t *testing.T, test func(*testing.T, *server)) {
	synctest.Test(t, func(t *testing.T) {
		g := newServer(testLimit)
		s := &server{controller: g.cfg.Controller, listener: bufconn.Listen(1 << 16)}
		pb.RegisterKVServer(g, s)
		pb.RegisterWatchServer(g, s)
		pb.RegisterLeaseServer(g, s)
		go g.Serve(s.controller.Listener(s.listener, asUser))
		defer s.checkUsed(t, 0, 0)
		defer g.Stop()
		test(t, s)
	})
}

// checkUsed checks that the charged memory, not counting the connection itself, is between least and most.
func (s *server) checkUsed(t *testing.T, least, most int64) {
	t.Helper()
	synctest.Wait()
	if used := max(0, s.controller.Used()-admission.ConnectionBytes); used < least || used > most {
		t.Errorf("%d bytes are charged, want %d to %d", used, least, most)
	}
}

// rawClient is an HTTP/2 client that writes individual frames. Its initial flow-control window is zero, so the server
// cannot send responses until grant is called. It ignores write errors; the field closed reports a disconnection.
type rawClient struct {
	*http2.Framer
	conn        net.Conn
	opened      uint32
	ended       atomic.Uint32 // number of streams whose status has arrived
	resets      atomic.Uint32 // number of streams that were reset without a status
	stopReading atomic.Bool   // set to make the client stop reading
	closed      atomic.Bool
}

func (s *server) dialRaw(t *testing.T) *rawClient {
	conn, err := s.listener.Dial()
	if err != nil {
		t.Fatal(err)
	}

	c := &rawClient{Framer: http2.NewFramer(conn, conn), conn: conn}
	_, _ = conn.Write([]byte(http2.ClientPreface))
	_ = c.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize})

	go func() {
		defer c.closed.Store(true)
		for f, err := c.ReadFrame(); err == nil && !c.stopReading.Load(); f, err = c.ReadFrame() {
			if h, ok := f.(*http2.HeadersFrame); ok && h.StreamEnded() {
				c.ended.Add(1)
			}
			if r, ok := f.(*http2.RSTStreamFrame); ok && r.ErrCode != http2.ErrCodeNo {
				c.resets.Add(1)
			}
		}
	}()

	return c
}

// open opens a stream and returns its ID. more holds additional header fields, as alternating names and values.
func (c *rawClient) open(method string, more ...string) uint32 {
	var block bytes.Buffer
	encoder := hpack.NewEncoder(&block)
	for field := range slices.Chunk(append([]string{
		":method", "POST", ":scheme", "http", ":authority", "a", ":path", method, "content-type", "application/grpc",
	}, more...), 2) {
		_ = encoder.WriteField(hpack.HeaderField{Name: field[0], Value: field[1]})
	}
	c.opened++
	id := 2*c.opened - 1
	_ = c.WriteHeaders(http2.HeadersFrameParam{StreamID: id, BlockFragment: block.Bytes(), EndHeaders: true})
	return id
}

// grant increases the flow-control window, so that the server can send more bytes on the stream.
func (c *rawClient) grant(id, bytes uint32) {
	_ = c.WriteWindowUpdate(0, bytes)
	_ = c.WriteWindowUpdate(id, bytes)
}

// sendPart sends all but the last byte of a message of the given size, in frames of frameSize bytes. The server must
// therefore keep the message in memory.
func (c *rawClient) sendPart(id uint32, size, frameSize int) {
	for part := range slices.Chunk(append(prefix(size), make([]byte, size-1)...), frameSize) {
		_ = c.WriteData(id, false, part)
	}
}

// prefix returns the gRPC prefix of an uncompressed message of the given size. prefix(0) is a complete, empty message.
func prefix(size int) []byte { return binary.BigEndian.AppendUint32([]byte{0}, uint32(size)) }

// TestShareOfConnection opens twice as many streams as fit in the memory. The server must end the excess streams and
// keep the connection.
func TestShareOfConnection(t *testing.T) {
	const put = pb.KV_Put_FullMethodName
	for name, x := range map[string]struct {
		memory uint32 // lower bound for the memory of one stream
		send   func(*rawClient)
	}{
		"no message":     {4 << 10, func(c *rawClient) { c.open(put) }},
		"large headers":  {16 << 10, func(c *rawClient) { c.open(put, "a", strings.Repeat("a", 16<<10)) }},
		"large messages": {100 << 10, func(c *rawClient) { c.sendPart(c.open(put), 100<<10, maxFrameBytes) }},
		"tiny frames":    {40 << 10, func(c *rawClient) { c.sendPart(c.open(put), 1<<10, 1) }},
	} {
		t.Run(name, func(t *testing.T) {
			withServer(t, func(t *testing.T, s *server) {
				// room is an upper bound for the number of streams that fit.
				c, room := s.dialRaw(t), testLimit/x.memory
				for range 2 * room {
					x.send(c)
				}

				// The streams that were accepted must take a substantial part of the memory, but not more than all of
				// it.
				s.checkUsed(t, testLimit/3, testLimit)
				if open := c.opened - c.ended.Load() - c.resets.Load(); open > room {
					t.Errorf("%d streams are open, want at most %d", open, room)
				}
				if c.closed.Load() {
					t.Error("the server closed the connection, want only streams to be ended")
				}

				// Resetting all streams must release all memory. Client streams have odd IDs.
				for i := range c.opened {
					_ = c.WriteRSTStream(2*i+1, http2.ErrCodeCancel)
				}

				s.checkUsed(t, 0, 0)
			})
		})
	}
}

// TestStalledStreams checks that a stream may wait for its client indefinitely, but is ended when its memory is needed.
// The connection's other streams continue, unless the client does not read from the connection at all.
func TestStalledStreams(t *testing.T) {
	// unreadConnection allows the server to send a large response, but stops reading from the socket.
	unreadConnection := func(c *rawClient) uint32 {
		c.stopReading.Store(true)
		id := c.open(pb.Watch_Watch_FullMethodName)
		c.grant(id, testLimit)
		return id
	}

	for name, stall := range map[string]func(*rawClient){
		"unread watch": func(c *rawClient) { c.open(pb.Watch_Watch_FullMethodName) },
		"unread response": func(c *rawClient) {
			_ = c.WriteData(c.open(pb.KV_Range_FullMethodName), true, prefix(0))
		},
		"unfinished request": func(c *rawClient) { c.sendPart(c.open(pb.KV_Put_FullMethodName), testLimit/9, 16<<10) },
		"unread connection":  func(c *rawClient) { unreadConnection(c) },
		"reset on an unread connection": func(c *rawClient) {
			id := unreadConnection(c)
			synctest.Wait()
			_ = c.WriteRSTStream(id, http2.ErrCodeCancel)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withServer(t, func(t *testing.T, s *server) {
				// The renewal stream is healthy, and shows later whether the connection has survived.
				c := s.dialRaw(t)
				renewals := c.open(pb.Lease_LeaseKeepAlive_FullMethodName)
				stall(c)
				<-time.After(time.Hour)
				// After an hour, the stalled stream still holds its memory. The smallest case is the unfinished
				// request.
				s.checkUsed(t, testLimit/9, testLimit)

				// Another connection now needs nearly all of the memory.
				other, _ := s.controller.Open(asUser(nil), nil)
				defer other.Close()
				if err := other.AwaitMessage(t.Context(), s.controller.MaxResponseBytes()); err != nil {
					t.Fatal(err)
				}

				// Exactly the stalled stream must have been reset. A client that does not read loses its connection
				// instead.
				synctest.Wait()
				err := c.WriteData(renewals, false, prefix(0))
				onlyStreamReset := err == nil && c.resets.Load() == 1
				if want := !c.stopReading.Load(); onlyStreamReset != want {
					t.Errorf("connection survived with one stream reset = %v, want %v (resets: %d, write error: %v)",
						onlyStreamReset, want, c.resets.Load(), err)
				}
			})
		})
	}
}

// TestChargeEndsWithResponse checks that a response is charged until its last byte is written. A client that reads
// slowly keeps its stream, even though another request is waiting for the memory.
func TestChargeEndsWithResponse(t *testing.T) {
	withServer(t, func(t *testing.T, s *server) {
		c := s.dialRaw(t)
		id := c.open(pb.Watch_Watch_FullMethodName)
		synctest.Wait()

		// The response takes half of the memory, so a second message of the same size has to wait for it.
		other, _ := s.controller.Open(asUser(nil), nil)
		defer other.Close()
		admitted := make(chan error, 1)
		go func() { admitted <- other.AwaitMessage(t.Context(), responseBytes) }()

		// Read an eighth every 2 s, which is too often to count as stalled. The ninth round reads the message's
		// framing.
		for range 9 {
			<-time.After(2 * time.Second)
			if len(admitted) > 0 {
				t.Fatal("the memory was released before the client had read the whole response")
			}
			c.grant(id, responseBytes/8)
		}
		if err := <-admitted; err != nil {
			t.Errorf("waiting request: error = %v, want nil", err)
		}
		if got := c.resets.Load(); got > 0 {
			t.Errorf("%d streams were reset, want 0", got)
		}
	})
}

// TestLongStreamLeaksNoMemory checks that charges do not accumulate on a long stream, even if frames are padded and
// messages explicitly encode default values.
func TestLongStreamLeaksNoMemory(t *testing.T) {
	withServer(t, func(t *testing.T, s *server) {
		c := s.dialRaw(t)
		id := c.open(pb.Lease_LeaseKeepAlive_FullMethodName)
		for range 2000 {
			// The message has two bytes: the tag of field 1, the lease ID, and the value 0.
			_ = c.WriteDataPadded(id, false, append(prefix(2), 1<<3, 0), make([]byte, 10))
		}
		// Only the stream's fixed overhead remains, with up to 1 KiB for its headers.
		s.checkUsed(t, requestOverhead, requestOverhead+streamOverhead+1<<10)
	})
}

// TestConcurrentLargeRequests sends more requests than fit in the memory. Some must succeed, and the rejected ones must
// not be executed.
func TestConcurrentLargeRequests(t *testing.T) {
	withServer(t, func(t *testing.T, s *server) {
		dial := func(ctx context.Context, _ string) (net.Conn, error) { return s.listener.DialContext(ctx) }
		c, err := grpc.NewClient("passthrough:a", grpc.WithContextDialer(dial),
			grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()

		var all sync.WaitGroup
		var succeeded atomic.Int64
		for range 40 {
			all.Go(func() {
				_, err := pb.NewKVClient(c).Put(t.Context(), &pb.PutRequest{Value: make([]byte, testLimit/10)})
				switch status.Code(err) {
				case codes.OK:
					succeeded.Add(1)
				// A rejection is expected for some of the requests.
				case codes.ResourceExhausted:
				default:
					t.Errorf("Put: error = %v, want nil or ResourceExhausted", err)
				}
			})
		}

		all.Wait()
		s.checkUsed(t, 0, 0)
		if succeeded.Load() == 0 {
			t.Error("no request succeeded, want at least one")
		}
		if got, want := s.puts.Load(), succeeded.Load(); got != want {
			t.Errorf("%d requests were executed, want only the %d that succeeded", got, want)
		}
	})
}

// Flow control may split a request within its prefix. The whole request must still be admitted or rejected at once.
func TestSplitPrefix(t *testing.T) {
	withServer(t, func(t *testing.T, s *server) {
		const size = testLimit / 10
		c := s.dialRaw(t)
		id := c.open(pb.KV_Put_FullMethodName)
		_ = c.WriteData(id, false, prefix(size)[:2])
		_ = c.WriteData(id, false, prefix(size)[2:])
		s.checkUsed(t, size, testLimit)

		_ = c.WriteRSTStream(id, http2.ErrCodeCancel)
		s.checkUsed(t, 0, 0)
	})
}

// FuzzFrames sends arbitrary frames on open streams, and checks that no memory leaks. It also checks that the scanner
// finds the same frames regardless of how the input is split.
func FuzzFrames(f *testing.F) {
	// A frame is its length (3 bytes), type, flags, stream ID (4 bytes) and payload. The first seed completes a request
	// on stream 1 and resets stream 3. The second has an empty frame, and a frame with more padding than payload.
	f.Add([]byte{
		0, 0, 5, frameData, flagEndStream, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 4, frameReset, 0, 0, 0, 0, 3, 0, 0, 0, 8,
	})
	f.Add([]byte{0, 0, 0, frameData, 0, 0, 0, 0, 3, 0, 0, 1, frameData, flagPadded, 0, 0, 0, 3, 255})
	f.Fuzz(func(t *testing.T, input []byte) {
		var whole, split []frame
		new(scanner).scan(input, func(f frame) { whole = append(whole, f) })
		bytewise := &scanner{}
		for b := range slices.Chunk(input, 1) {
			bytewise.scan(b, func(f frame) { split = append(split, f) })
		}

		if !slices.Equal(whole, split) {
			t.Errorf("frames when scanning byte by byte = %v, want %v as when scanning all at once", split, whole)
		}

		// withServer does the leak check when it stops the server.
		withServer(t, func(t *testing.T, s *server) {
			c := s.dialRaw(t)
			c.open(pb.KV_Put_FullMethodName)
			c.open(pb.Lease_LeaseKeepAlive_FullMethodName)
			_, _ = c.conn.Write(input)
			s.checkUsed(t, 0, testLimit)
		})
	})
}

// TestDisconnectCancelsStreams checks that the streams of an evicted connection are canceled even if gRPC is not
// reading from the connection.
func TestDisconnectCancelsStreams(t *testing.T) {
	account, err := newServer(testLimit).cfg.Controller.Open(asUser(nil), func() {})
	if err != nil {
		t.Fatal(err)
	}

	pipe, _ := net.Pipe()
	c := newConn(pipe, account, 0)
	defer c.Close()

	stream, err := c.open(t.Context(), nil, requestOverhead, false)
	if err != nil {
		t.Fatal(err)
	}

	account.Disconnect()
	if stream.Err() == nil {
		t.Error("the stream's context was not canceled by Disconnect")
	}
}

func liveAfterCollection() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// TestRejectedCallsAreFreed checks that gRPC cancels a call that the tap handle has rejected. Otherwise the call's
// deadline timer would retain more than 300 uncharged bytes.
func TestRejectedCallsAreFreed(t *testing.T) {
	const calls, maxBytesPerCall = 10_000, 50

	withServer(t, func(t *testing.T, s *server) {
		// Fill the memory. The streams are large, so that the memory runs out before the HTTP/2 stream limit is
		// reached.
		c := s.dialRaw(t)
		for c.ended.Load() == 0 {
			c.open(pb.Lease_LeaseKeepAlive_FullMethodName, "a", strings.Repeat("a", 16_000))
			synctest.Wait()
			if c.resets.Load() > 0 {
				t.Fatal("a stream was reset before the memory was full")
			}
		}
		c.open(pb.Lease_LeaseKeepAlive_FullMethodName) // a smaller stream may still fit
		synctest.Wait()
		c.ended.Store(0)

		runtime.GC() // it takes two collections to empty the sync.Pools of earlier tests
		before := liveAfterCollection()
		for range calls {
			c.open(pb.Lease_LeaseKeepAlive_FullMethodName, "grpc-timeout", "1H")
			synctest.Wait()
		}

		if rejected := c.ended.Load(); rejected != calls {
			t.Fatalf("%d calls were rejected, want all %d", rejected, calls)
		}
		if kept := (liveAfterCollection() - before) / calls; kept > maxBytesPerCall {
			t.Errorf("each rejected call keeps %d bytes, want at most %d", kept, maxBytesPerCall)
		}
	})
}

// TestFramesAreNotPooled checks that a single garbage collection frees the frames of a finished request.
func TestFramesAreNotPooled(t *testing.T) {
	withServer(t, func(t *testing.T, s *server) {
		c := s.dialRaw(t)
		id := c.open(pb.Lease_LeaseKeepAlive_FullMethodName)
		// An unfinished message fills three quarters of the memory. Resetting its stream must free most of that.
		c.sendPart(id, testLimit/4*3, maxFrameBytes)
		synctest.Wait()
		runtime.GC()
		before := liveAfterCollection()

		_ = c.WriteRSTStream(id, http2.ErrCodeCancel)
		synctest.Wait()
		if freed := before - liveAfterCollection(); freed < testLimit/2 {
			t.Errorf("the collection freed %d bytes, want at least %d", freed, testLimit/2)
		}
	})
}
