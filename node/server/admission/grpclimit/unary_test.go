package grpclimit

import (
	"context"
	"runtime"
	"runtime/debug"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
)

// As in etcd, a unary call is executed once, as soon as its request has arrived, whether or not the client half-closes.
func TestUnaryCallNeedsNoHalfClose(t *testing.T) {
	for name, x := range map[string]struct {
		send func(c *rawClient, id uint32)
		want int64
	}{
		"half-close with the request": {func(c *rawClient, id uint32) { _ = c.WriteData(id, true, prefix(0)) }, 1},
		"no half-close":               {func(c *rawClient, id uint32) { _ = c.WriteData(id, false, prefix(0)) }, 1},
		"half-close after the response": {func(c *rawClient, id uint32) {
			_ = c.WriteData(id, false, prefix(0))
			synctest.Wait()
			_ = c.WriteData(id, true, nil)
		}, 1},
		"two requests": {func(c *rawClient, id uint32) { _ = c.WriteData(id, true, slices.Repeat(prefix(0), 2)) }, 1},
		"no request":   {func(c *rawClient, id uint32) { _ = c.WriteData(id, true, nil) }, 0},
	} {
		t.Run(name, func(t *testing.T) {
			withServer(t, func(t *testing.T, s *server) {
				c := s.dialRaw(t)
				id := c.open(pb.KV_Put_FullMethodName)
				c.grant(id, 1<<10)
				x.send(c, id)

				s.checkUsed(t, 0, 0)
				if got := s.puts.Load(); got != x.want {
					t.Errorf("%d requests were executed, want %d", got, x.want)
				}
				if c.ended.Load() != 1 {
					t.Error("the client has received no status")
				}
			})
		})
	}
}

// Compact waits until it is canceled, like a Lock call for a lock that is held.
func (s *server) Compact(ctx context.Context, _ *pb.CompactionRequest) (*pb.CompactionResponse, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

// A call that waits in its handler is not stalled, even if the client has not half-closed it.
func TestWaitingCallWithoutHalfCloseIsNotStalled(t *testing.T) {
	withServer(t, func(t *testing.T, s *server) {
		c := s.dialRaw(t)
		const calls = 20
		for range calls {
			_ = c.WriteData(c.open(pb.KV_Compact_FullMethodName), false, prefix(0))
		}
		<-time.After(time.Hour)
		s.checkUsed(t, calls*requestOverhead, testLimit)

		// This message would fit only if the server ended some of the calls.
		other, _ := s.controller.Open(asUser(nil), nil)
		defer other.Close()
		_ = other.AwaitMessage(t.Context(), s.controller.MaxResponseBytes())

		synctest.Wait()
		if got := c.resets.Load(); got > 0 {
			t.Errorf("%d calls were reset, want 0", got)
		}
	})
}

// Metrics label each method with its type, so a unary method must not appear as a stream.
func TestServiceInfoShowsUnaryMethods(t *testing.T) {
	s := newServer(testLimit)
	pb.RegisterLeaseServer(s, &server{})

	methods := s.GetServiceInfo()["etcdserverpb.Lease"].Methods
	for _, want := range []grpc.MethodInfo{
		{Name: "LeaseGrant"},
		{Name: "LeaseKeepAlive", IsClientStream: true, IsServerStream: true},
	} {
		if !slices.Contains(methods, want) {
			t.Errorf("methods = %+v, want %+v among them", methods, want)
		}
	}
}

// TestGrowStack checks that the compiler neither removes the large frame nor moves it to the heap.
func TestGrowStack(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1)) // a collection would shrink the stacks again
	stackBytes := func() int64 {
		var stats runtime.MemStats
		runtime.ReadMemStats(&stats)
		return int64(stats.StackInuse)
	}

	synctest.Test(t, func(t *testing.T) {
		const goroutines = 2000
		before := stackBytes()
		for range goroutines {
			go func() {
				growStack(false)
				<-t.Context().Done()
			}()
		}
		synctest.Wait()

		// Some goroutines get stacks that were cached, and already count as in use.
		if each := (stackBytes() - before) / goroutines; each < 12<<10 {
			t.Errorf("each goroutine has a stack of %d bytes, want about 16 KiB", each)
		}
	})
}
