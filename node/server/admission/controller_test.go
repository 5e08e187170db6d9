package admission

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-logr/logr/funcr"
	"golang.org/x/sync/errgroup"

	"raftsman.dev/node/server/admission/fair"
)

// A Controller divides a member's request memory and its connections among users. Each connection has an Account. Two
// rules explain most numbers in these tests:
//
//   - Headroom. A reservation with a headroom of N must leave 1/N of its user's total free. With N = 8, 16 and 32, one
//     user can fill 89 % of the memory with streams, 94 % with responses, and 97 % with arriving requests.
//   - Eviction. A user may evict connections of another user who holds more than twice as much. For this comparison,
//     the usage of root counts 1/8, and the usage of unauthenticated clients counts 8 times.

// limit is the size of the request memory in most tests.
const limit = 64 << 20

var (
	anonymous = fair.User{Class: fair.Background}
	alice     = fair.User{Name: "alice", Class: fair.Normal}
	bob       = fair.User{Name: "bob", Class: fair.Normal}
	root      = fair.User{Name: "root", Class: fair.System}
)

func newController(memory int64, connections int) *Controller {
	return New(Config{
		MemoryBytes:  memory,
		WriteBytes:   1 << 20,
		WriteTimeout: 5 * time.Second,
		Connections:  connections,
	})
}

func open(t *testing.T, q *Controller, id fair.User) *Account {
	t.Helper()
	a, err := q.Open(id, func() {})
	if err != nil {
		t.Fatalf("open a connection of %v: %v", id, err)
	}
	return a
}

// fill reserves memory with the given headroom until no more fits. It never evicts a connection.
func fill(a *Account, headroom int64) {
	for bytes := int64(limit); bytes > 0; bytes /= 2 {
		for a.memory.TryGrow(fair.Request{Cost: bytes, Headroom: headroom}) {
		}
	}
}

// TestOneUserLeavesRoom checks that although one user can take most of the memory, each headroom class leaves memory
// for the more urgent classes, and all of them leave memory for another user.
func TestOneUserLeavesRoom(t *testing.T) {
	q := newController(limit, 10)
	busy := open(t, q, alice)
	for _, headroom := range []int64{headroomStream, headroomResponse, headroomArriving} {
		before := q.Used()
		fill(busy, headroom)
		// The smallest step, from 94 % to 97 %, is still more than 2 % of the memory.
		if got := q.Used() - before; got < limit/50 {
			t.Errorf("reserved %d bytes with headroom 1/%d, want at least %d", got, headroom, limit/50)
		}
	}

	if err := open(t, q, alice).Reserve(16 << 10); err != nil {
		t.Errorf("small request on another connection of the same user: error = %v, want nil", err)
	}
	if err := open(t, q, bob).Reserve(1 << 20); err != nil {
		t.Errorf("request of another user: error = %v, want nil", err)
	}
	if busy.isClosed() {
		t.Error("the first user's connection was evicted, want it to stay open")
	}
}

// TestSharesOfMemory checks that a user who holds all the memory, spread over many connections, must give up a share to
// a second user. The size of the share depends on the classes of both users.
func TestSharesOfMemory(t *testing.T) {
	for _, test := range []struct {
		first, second fair.User
		percent       int64 // share of the memory that the second user gets
	}{
		// Evictions stop when the weighted shares are 2:1. For equal classes, the second user then has about a third.
		{alice, bob, 32},
		// If the second user has a higher class, the real shares are 1:4.
		{alice, root, 79},
		{anonymous, alice, 79},
		// If the second user has a lower class, the real shares are 16:1.
		{root, alice, 6},
		{alice, anonymous, 6},
	} {
		// The first user fills the memory, with half a percent on each connection.
		q := newController(limit, 1000)
		for range 200 {
			// The last calls fail because the memory is full.
			_ = open(t, q, test.first).Reserve(limit/200 - ConnectionBytes)
			if q.Used() > limit/100*96 {
				break
			}
		}

		// The second user reserves memory in small steps, until it may evict no more connections.
		second := open(t, q, test.second)
		for second.Reserve(limit/1000) == nil {
		}
		if got := second.memory.Held() * 100 / limit; got < test.percent-4 || got > test.percent+4 {
			t.Errorf("%v took %d %% of the memory from %v, want %d ± 4 %%", test.second, got, test.first, test.percent)
		}
		if q.Used() > limit {
			t.Errorf("%v after %v: Used = %d, want at most %d", test.second, test.first, q.Used(), limit)
		}
	}
}

// TestLargeRequestEvictsNoSmallerShare checks that the requested bytes count towards the requester's share when the
// controller decides whether to evict another user.
func TestLargeRequestEvictsNoSmallerShare(t *testing.T) {
	q := newController(limit, 10)
	first := open(t, q, alice)
	if err := first.Reserve(limit / 10 * 4); err != nil {
		t.Fatal(err)
	}

	err := open(t, q, bob).Reserve(limit / 10 * 7)
	if !errors.Is(err, ErrFull) {
		t.Errorf("Reserve of 70 %% of the memory: error = %v, want ErrFull", err)
	}
	if first.isClosed() {
		t.Error("the user who holds 40 % was evicted, want the connection to stay open")
	}
}

// TestSharesOfConnections checks how the connection limit is divided when a second user connects after the first has
// taken all connections. Only root and unauthenticated clients evict their own connections, oldest first.
func TestSharesOfConnections(t *testing.T) {
	const slots = 90
	for _, test := range []struct {
		first, second fair.User
		kept          int // connections that the first user keeps
	}{
		// The shares are 2:1, 1:4 or 16:1, as in TestSharesOfMemory.
		{alice, bob, 60},
		{alice, root, 18},
		{anonymous, alice, 18},
		{alice, anonymous, 85},
		// An ordinary user's new connections are rejected. Those of the other two users replace their old connections.
		{alice, alice, slots},
		{anonymous, anonymous, 0},
		{root, root, 0},
	} {
		q := newController(limit, slots)
		var first []*Account
		for range slots {
			first = append(first, open(t, q, test.first))
		}
		for range slots {
			_, _ = q.Open(test.second, func() {})
		}

		for i, a := range first {
			if want := i < slots-test.kept; a.isClosed() != want {
				t.Fatalf("connection %d of %v after %v connected: evicted = %v, want %v",
					i, test.first, test.second, a.isClosed(), want)
			}
		}
		if q.Used() != slots*ConnectionBytes {
			t.Errorf("%d connections are charged, want %d", q.Used()/ConnectionBytes, slots)
		}
	}
}

// TestAwaitStreamMemory checks the four ways in which a wait for memory ends.
func TestAwaitStreamMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := open(t, newController(limit, 10), alice)
		fill(a, headroomStream)

		// The memory stays full, so the request times out.
		began := time.Now()
		if err := a.AwaitStreamMemory(t.Context(), 100, time.Second); !errors.Is(err, ErrFull) {
			t.Errorf("with full memory: error = %v, want ErrFull", err)
		}
		if waited := time.Since(began); waited < time.Second {
			t.Errorf("with full memory: waited %v, want at least 1s", waited)
		}

		// Memory is released during the wait.
		time.AfterFunc(time.Second/2, func() { a.Release(100) })
		if err := a.AwaitStreamMemory(t.Context(), 100, time.Second); err != nil {
			t.Errorf("after memory was released: error = %v, want nil", err)
		}

		// A request that can never fit fails immediately.
		began = time.Now()
		if err := a.AwaitStreamMemory(t.Context(), limit, time.Second); !errors.As(err, new(*TooLargeError)) {
			t.Errorf("oversized request: error = %v, want a *TooLargeError", err)
		}
		if waited := time.Since(began); waited != 0 {
			t.Errorf("oversized request: waited %v, want 0", waited)
		}

		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if err := a.AwaitStreamMemory(ctx, 100, time.Second); !errors.Is(err, context.Canceled) {
			t.Errorf("with a canceled context: error = %v, want context.Canceled", err)
		}
	})
}

// TestWaitingRequestDelaysEviction checks that a request for a large response gives another user time to read its
// responses before that user is evicted.
func TestWaitingRequestDelaysEviction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newController(limit, 10)
		holder := open(t, q, alice)
		fill(holder, headroomResponse)

		began := time.Now()
		err := open(t, q, bob).AwaitMessage(t.Context(), limit/4)
		took := time.Since(began)
		if err != nil {
			t.Errorf("AwaitMessage: error = %v, want nil", err)
		}
		if !holder.isClosed() {
			t.Error("the user who holds the memory was not evicted")
		}
		// A request for a quarter of the memory waits for evictAfter/4 plus one second before it causes an eviction.
		if took < evictAfter/4 || took > evictAfter/2 {
			t.Errorf("AwaitMessage took %v, want %v to %v", took, evictAfter/4, evictAfter/2)
		}
	})
}

// buildResponse slowly builds a response of the given size in 100 parts, and then releases its memory.
func buildResponse(ctx context.Context, r *ResponseMemory, bytes int) error {
	defer r.Release()
	parts := func(add func(int) error) (err error) {
		for i := 0; i < 100 && err == nil; i++ {
			<-time.After(time.Millisecond)
			err = add(bytes / 100)
		}
		return err
	}

	return r.Build(ctx, parts)
}

// TestResponsesWaitForEachOther checks that concurrent responses do not deadlock when their partial results together
// would fill the memory.
func TestResponsesWaitForEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newController(limit, 100)
		var all sync.WaitGroup
		for i := range 20 {
			r := &ResponseMemory{Account: open(t, q, fair.User{Name: fmt.Sprint(i % 3), Class: fair.Normal}), Copies: 1}
			all.Go(func() {
				// Each response needs 60 % of the memory, so only one can be complete at a time.
				if err := buildResponse(t.Context(), r, limit/5*3); err != nil {
					t.Errorf("response %d: error = %v, want nil", i, err)
				}
			})
		}

		all.Wait()
		if q.Used() != 20*ConnectionBytes {
			t.Errorf("Used = %d, want %d for the 20 connections", q.Used(), 20*ConnectionBytes)
		}
	})
}

// TestWaitingRequestsAreBounded fills the memory with large requests that each need more memory for a response. Some
// must be rejected immediately, so that the others can succeed.
func TestWaitingRequestsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		// About 30 requests fill the memory. Each response needs four times as much as its request.
		const size = limit / 32
		a := open(t, newController(limit, 1), alice)
		requests := 0
		for a.Reserve(size) == nil {
			requests++
		}

		began := time.Now()
		results := make(chan error)
		for range requests {
			go func() {
				err := buildResponse(t.Context(), &ResponseMemory{Account: a, Copies: 1, RequestBytes: size}, 4*size)
				a.Release(size)
				results <- err
			}()
		}

		succeeded := 0
		for range requests {
			if <-results == nil {
				succeeded++
			}
		}
		// Waiting requests may hold 3/5 of the memory, so up to 19 can wait. The exact number is not important.
		if succeeded < 8 {
			t.Errorf("%d of %d requests succeeded, want at least 8", succeeded, requests)
		}
		if took := time.Since(began); took >= ResponseTimeout {
			t.Errorf("the requests took %v, want less than %v", took, ResponseTimeout)
		}
	})
}

// TestEventsShareTheMemory checks that queued watch events and requests compete for the same memory, but that neither
// can lock the other out completely.
func TestEventsShareTheMemory(t *testing.T) {
	q := newController(limit, 2)
	a := open(t, q, alice)
	// Events take a fifth of the memory.
	q.ChargeEvents(limit / 5)
	if !q.RoomForEvents() {
		t.Error("RoomForEvents = false while most of the memory is free, want true")
	}

	// Requests take the rest. They cannot displace the events, but no further events may be queued.
	fill(a, headroomArriving)
	if got := a.memory.Held(); got > limit/5*4 {
		t.Errorf("requests hold %d bytes in addition to the events, want at most %d", got, limit/5*4)
	}
	if q.RoomForEvents() {
		t.Error("RoomForEvents = true while events and requests fill the memory, want false")
	}

	// The events leave, and requests take their memory too. A few new events must still be allowed.
	q.ChargeEvents(-limit / 5)
	fill(a, headroomArriving)
	if !q.RoomForEvents() {
		t.Error("RoomForEvents = false while no events are queued, want true")
	}

	// Those events overshoot the limit, because only 3 % was free. A small request must still be accepted.
	q.ChargeEvents(limit / 20)
	if err := open(t, q, alice).Reserve(1000); err != nil {
		t.Errorf("small request after events overshot the limit: error = %v, want nil", err)
	}
}

// TestListenerOpensAndClosesAccounts checks that a connection has an account from Accept until Close, and that an
// evicted connection is closed.
func TestListenerOpensAndClosesAccounts(t *testing.T) {
	inner, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer inner.Close()

	q := newController(limit, 1)
	l := q.Listener(inner, func(net.Conn) fair.User { return anonymous })
	connect := func() (client, server net.Conn) {
		client, err := net.Dial("tcp", inner.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { client.Close() })

		server, err = l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		if AccountOf(server.RemoteAddr()) == nil {
			t.Fatalf("AccountOf(%v) = nil, want an account", server.RemoteAddr())
		}
		if got, want := server.RemoteAddr().String(), client.LocalAddr().String(); got != want {
			t.Fatalf("RemoteAddr = %s, want %s", got, want)
		}
		return client, server
	}

	// The limit is one connection, so the second connection evicts the first.
	evicted, _ := connect()
	_, server := connect()
	if err := evicted.SetReadDeadline(time.Now().Add(10 * time.Second)); err != nil {
		t.Fatal(err)
	}
	if _, err := evicted.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("Read on the evicted connection: error = %v, want io.EOF", err)
	}

	if err := server.Close(); err != nil {
		t.Errorf("Close: error = %v, want nil", err)
	}
	if q.Used() != 0 {
		t.Errorf("Used after Close = %d, want 0", q.Used())
	}
}

// TestEvictionBlocksNoRequest checks that a request which fits does not need the controller's lock. That lock can be
// held for a long time, because a single call may evict thousands of connections. The test first demonstrates such a
// call, and then holds the lock itself.
func TestEvictionBlocksNoRequest(t *testing.T) {
	const connections = 20_000
	// Alice's idle connections fill the memory, except for the headroom that they must leave.
	c := newController(connections*ConnectionBytes/15*16, connections+1)
	for range connections {
		open(t, c, alice)
	}

	other := open(t, c, bob)
	if err := other.Reserve(c.Limit() / 3); err != nil {
		t.Errorf("Reserve of a third of the memory: error = %v, want nil", err)
	}
	if got := c.dropped.Load(); got < connections/4 {
		t.Errorf("%d connections were evicted, want at least %d", got, connections/4)
	}

	// The calls below would deadlock if they needed the lock.
	c.mu.Lock()
	defer c.mu.Unlock()

	other.Identify(bob)
	other.Release(c.Limit() / 3)
	_, err := other.AdmitWrite(t.Context(), 1, 0)
	if err := errors.Join(err, other.Reserve(1<<20), other.Slot(t.Context()).Step()); err != nil {
		t.Errorf("requests while the controller is locked: error = %v, want nil", err)
	}
}

// TestFullWriteQueue fills the write queue in three ways: by the number of writes, by bytes and by work. The next write
// must be rejected after the timeout, and the log must mention the user and the limit.
func TestFullWriteQueue(t *testing.T) {
	for _, write := range []struct {
		bytes, work int
		fit         int // how many such writes the queue admits
	}{
		{bytes: 1, fit: maxWrites},
		{bytes: 600 << 10, fit: 2}, // the queue holds 1 MiB, and the last admitted write may exceed that
		{bytes: 1, work: MaxWriteWork, fit: 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			var logged string
			c := newController(limit, 1)
			c.cfg.Log = funcr.New(func(_, line string) { logged += line }, funcr.Options{})
			a := open(t, c, alice)

			began := time.Now()
			for i := range write.fit + 1 {
				if _, err := a.AdmitWrite(t.Context(), write.bytes, write.work); (err == nil) != (i < write.fit) {
					t.Fatalf("%+v: write %d: error = %v, want only the first %d to succeed", write, i, err, write.fit)
				}
			}

			if took := time.Since(began); took != c.cfg.WriteTimeout {
				t.Errorf("%+v: the last write was rejected after %v, want %v", write, took, c.cfg.WriteTimeout)
			}
			if !strings.Contains(logged, "alice") || !strings.Contains(logged, "queue for writes") {
				t.Errorf("%+v: log = %q, want it to mention the user and the queue", write, logged)
			}
		})
	}
}

// TestLongWorkSharesProcessors checks that a thousand queued scans of one user only about double the duration of
// another user's scan, and that only one of the thousand scans per processor has started.
func TestLongWorkSharesProcessors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newController(limit, 2)
		ctx, cancel := context.WithCancel(t.Context())
		var begun atomic.Int64
		scan := func(slot *Slot, steps int) error {
			return slot.Run(func() (err error) {
				begun.Add(1)
				for i := 0; i < steps && err == nil; i++ {
					<-time.After(time.Millisecond)
					err = slot.Step()
				}
				return err
			})
		}

		flood := open(t, c, alice)
		var all sync.WaitGroup
		for range 1000 {
			all.Go(func() { _ = scan(flood.Slot(ctx), 1000) })
		}
		synctest.Wait()

		began := time.Now()
		err := scan(open(t, c, bob).Slot(ctx), 100)
		took := time.Since(began)
		if err != nil {
			t.Errorf("the second user's scan: error = %v, want nil", err)
		}
		// Alone, the scan would take 100 steps of 1 ms. Allow twice that, plus 10 %.
		if took > 220*time.Millisecond {
			t.Errorf("the second user's scan took %v, want at most 220ms", took)
		}
		if got, want := begun.Load(), c.processors.Capacity()+1; got != want {
			t.Errorf("%d scans have started, want %d", got, want)
		}

		cancel()
		all.Wait()
		if used := c.processors.Used(); used != 0 {
			t.Errorf("%d processors are in use after all scans ended, want 0", used)
		}
	})
}

// TestShortScanPassesLongScans checks that a short read does not wait for the same user's long reads. Each long read is
// restarted at most twice, and only a few are open at a time. A long read that runs alone is not restarted.
func TestShortScanPassesLongScans(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newController(limit, 1)
		a := open(t, c, alice)
		processors := c.processors.Capacity()

		var reading atomic.Int64
		// scan runs a read of the given number of 1 ms steps, and checks that it starts at most maxAttempts times.
		scan := func(steps, maxAttempts int) {
			r := ResponseMemory{Account: a, Copies: 1}
			attempts := 0
			err := r.Scan(t.Context(), func(_ func(int) error, step func() error) (err error) {
				attempts++
				defer reading.Add(-1)
				if n := reading.Add(1); n > 3*processors { // one per processor for each of the three lengths
					t.Errorf("%d reads are open, want at most %d", n, 3*processors)
				}

				for i := 0; i < steps && err == nil; i++ {
					<-time.After(time.Millisecond)
					err = step()
				}
				return err
			})
			if err != nil {
				t.Errorf("read of %d steps: error = %v, want nil", steps, err)
			}
			if attempts > maxAttempts {
				t.Errorf("read of %d steps took %d attempts, want at most %d", steps, attempts, maxAttempts)
			}
		}
		// A long read that runs alone is never restarted.
		scan(30, 1)

		// Under load, a read may restart when it is reclassified as medium work, and again as long work.
		var all sync.WaitGroup
		for range 50 * processors {
			all.Go(func() { scan(30, 3) })
		}
		<-time.After(300 * time.Millisecond) // about a fifth of the long reads finish in this time

		// A read without steps waits only for a running time slice to end.
		began := time.Now()
		scan(0, 1)
		if took := time.Since(began); took > 2*timeSlice {
			t.Errorf("the short read took %v, want at most %v", took, 2*timeSlice)
		}
		all.Wait()
	})
}

// TestOrderOfScans checks that a read overtakes a backlog of longer reads, whether those are longer in steps or in
// bytes. A read is short if it ends before its first step, medium up to mediumSteps and mediumBytes, and long beyond.
func TestOrderOfScans(t *testing.T) {
	type list struct{ steps, bytes int }
	small := list{steps: 0, bytes: 100}
	medium := list{steps: 2, bytes: 200_000}
	manySteps := list{steps: 60}
	manyBytes := list{steps: 2, bytes: 5_000_000}

	for _, x := range []struct{ backlog, last list }{
		{backlog: manySteps, last: medium},
		{backlog: manyBytes, last: medium},
		{backlog: medium, last: small},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := newController(1<<40, 1)
			a := open(t, c, alice)
			processors := int(c.processors.Capacity())
			backlog := 100 * processors

			ended := make(chan list, backlog+1)
			scan := func(l list) {
				r := ResponseMemory{Account: a, Copies: 1}
				err := r.Scan(t.Context(), func(reserve func(int) error, step func() error) error {
					err := reserve(l.bytes)
					for i := 0; i < l.steps && err == nil; i++ {
						<-time.After(time.Millisecond)
						err = step()
					}
					return err
				})
				if err != nil {
					t.Errorf("Scan of %+v: error = %v, want nil", l, err)
				}
				ended <- l
			}

			// Let half of the backlog finish, so that the remaining reads have been classified.
			for range backlog {
				go scan(x.backlog)
			}
			for range backlog / 2 {
				<-ended
			}

			// The last read must finish after a few of the remaining reads per processor, not after all 50.
			go scan(x.last)
			for earlier := range backlog/2 + 1 {
				if <-ended == x.last && earlier > 4*processors {
					t.Errorf("%+v: %d longer reads finished first, want at most %d", x, earlier, 4*processors)
				}
			}
		})
	}
}

// TestSocketsAreNotPaced checks that a connection transfers bytes without delay even while the write queue is full.
func TestSocketsAreNotPaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := open(t, newController(limit, 1), alice)
		// This write is larger than the write queue, and is never released.
		if _, err := a.AdmitWrite(t.Context(), limit, 0); err != nil {
			t.Fatal(err)
		}

		// The server echoes everything, so the connection is used in both directions.
		client, server := net.Pipe()
		defer client.Close()
		c := newConn(server)
		c.account.Store(a)
		go io.Copy(c, c)
		go io.Copy(io.Discard, client)

		began := time.Now()
		if _, err := client.Write(make([]byte, 20<<20)); err != nil {
			t.Errorf("Write: error = %v, want nil", err)
		}
		if took := time.Since(began); took > 0 {
			t.Errorf("Write took %v of simulated time, want 0", took)
		}
	})
}

// TestBusyUsersKeepTheirConnections checks that users with similar loads wait for each other instead of evicting each
// other, however long the backlog is, as long as responses are being read. Each user can still add a watcher.
func TestBusyUsersKeepTheirConnections(t *testing.T) {
	// In both loads, the responses need at least ten times the memory, and each takes half a second to read.
	for _, load := range []struct{ users, requests, bytes int }{
		{users: 3, requests: 300, bytes: limit / 50},
		{users: 30, requests: 1, bytes: limit / 3},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := newController(limit, 100)
			var all errgroup.Group
			for i := range load.users {
				a := open(t, c, fair.User{Name: fmt.Sprint(i), Class: fair.Normal})
				for range load.requests {
					all.Go(func() error {
						r := &ResponseMemory{Account: a, Copies: 1}
						defer r.Release()
						err := r.Await(t.Context(), load.bytes)
						<-time.After(time.Second / 2)
						return err
					})
				}

				// Add the watcher once the user's responses are holding memory or waiting for it.
				synctest.Wait()
				all.Go(func() error {
					_, err := a.AwaitWatcherMemory(t.Context(), 1000)
					return err
				})
			}

			if err := all.Wait(); err != nil {
				t.Errorf("%+v: error = %v, want all requests to succeed", load, err)
			}
			if got := c.dropped.Load(); got > 0 {
				t.Errorf("%+v: %d connections were evicted, want 0", load, got)
			}
		})
	}
}

// A reduced request memory also limits responses and new connections. Connections that are already open stay, and can
// still send requests. With the full size, everything is allowed again.
func TestSetLimit(t *testing.T) {
	const (
		connections = 600 // these alone take more than reduced
		reduced     = limit / 4
	)
	c := newController(limit, MaxConnections(limit))
	first := open(t, c, alice)

	c.SetLimit(reduced)
	if err := first.CheckResponse(reduced); err == nil {
		t.Error("a response of the whole reduced size is allowed, want an error")
	}

	c.SetLimit(limit)
	for range connections {
		open(t, c, alice)
	}

	c.SetLimit(reduced)
	if err := first.Reserve(2 << 20); err != nil {
		t.Errorf("a request on an open connection: error = %v, want nil", err)
	}
	if _, err := c.Open(alice, func() {}); !errors.Is(err, ErrFull) {
		t.Errorf("one more connection: error = %v, want %v", err, ErrFull)
	}
	open(t, c, root)

	c.SetLimit(limit)
	open(t, c, alice)
	if err := first.CheckResponse(limit / 2); err != nil {
		t.Errorf("a response of half the full size: error = %v, want nil", err)
	}
}

// The processor slots follow a change of the CPU limit in both directions, and a waiting request gets a new slot.
func TestSlotsFollowTheProcessors(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2))

	synctest.Test(t, func(t *testing.T) {
		c := newController(limit, 10)
		for range 3 {
			go func() { _ = c.processors.Ticket(alice).Admit(t.Context(), fair.Request{Cost: 1, Timeout: time.Hour}) }()
		}
		synctest.Wait()

		runtime.GOMAXPROCS(3)
		c.UpdateProcessors()
		if got := c.processors.Used(); got != 3 {
			t.Errorf("%d requests have a slot with 3 processors, want 3", got)
		}

		runtime.GOMAXPROCS(1)
		c.UpdateProcessors()
		if got := c.processors.Capacity(); got != 2 {
			t.Errorf("there are %d slots with 1 processor, want the minimum of 2", got)
		}
	})
}
