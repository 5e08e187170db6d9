package admission

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

const limit = 64 << 20

var (
	anonymous = Identity{Rank: RankAnonymous}
	alice     = Identity{Name: "alice", Rank: RankUser}
	bob       = Identity{Name: "bob", Rank: RankUser}
	root      = Identity{Name: "root", Rank: RankRoot}
)

func open(t *testing.T, q *Quota, id Identity) *Account {
	t.Helper()
	a, err := q.Open(id, func() {})
	if err != nil {
		t.Fatalf("open a connection of %v: %v", id, err)
	}
	return a
}

// fill reserves until there is no room, and displaces no connection.
func fill(a *Account, spare int64) {
	for bytes := int64(limit); bytes > 0; bytes /= 2 {
		for a.take(bytes, spare, false) {
		}
	}
}

// TestOneIdentityLeavesRoom: an identity can use most of the quota. Each kind of its reservations leaves room for the
// more urgent kinds, and all leave room for another identity.
func TestOneIdentityLeavesRoom(t *testing.T) {
	q := New(limit, 10)
	busy := open(t, q, alice)
	for _, spare := range []int64{spareKept, spareResponse, spareArriving} {
		before := q.Used()
		fill(busy, spare)
		if got := q.Used() - before; got < limit/50 {
			t.Errorf("reservations that spare 1/%d got %d bytes", spare, got)
		}
	}

	if err := open(t, q, alice).Reserve(16 << 10); err != nil {
		t.Errorf("a small request on another connection: %v", err)
	}
	if err := open(t, q, bob).Reserve(1 << 20); err != nil || busy.closed {
		t.Errorf("a request of another identity: %v; displaced the first: %v", err, busy.closed)
	}
}

// TestSharesOfMemory: an identity that holds everything, on however many connections, has to yield a share that depends
// on the ranks.
func TestSharesOfMemory(t *testing.T) {
	for _, test := range []struct {
		first, second Identity
		percent       int64 // that the second one gets
	}{
		{alice, bob, 48},
		{alice, root, 86},
		{anonymous, alice, 86},
		{root, alice, 11},
		{alice, anonymous, 11},
	} {
		q := New(limit, 1000)
		for range 200 {
			_ = open(t, q, test.first).Reserve(limit/200 - ConnectionBytes) // the last ones find no room
			if q.Used() > limit/100*96 {
				break
			}
		}

		second := open(t, q, test.second)
		for second.Reserve(limit/1000) == nil {
		}
		if got := second.used * 100 / limit; got < test.percent-4 || got > test.percent+4 || q.Used() > limit {
			t.Errorf("%v got %d %% from %v, want %d %%; %d bytes are used",
				test.second, got, test.first, test.percent, q.Used())
		}
	}
}

// TestLargeRequestDisplacesNoSmallerShare: what an identity asks for counts as its share already.
func TestLargeRequestDisplacesNoSmallerShare(t *testing.T) {
	q := New(limit, 10)
	first := open(t, q, alice)
	if err := first.Reserve(limit / 10 * 4); err != nil {
		t.Fatal(err)
	}

	err := open(t, q, bob).Reserve(limit / 10 * 7)
	if !errors.Is(err, ErrFull) || first.closed {
		t.Errorf("a request for 70 %%: %v; displaced the holder of 40 %%: %v", err, first.closed)
	}
}

// TestSharesOfConnections: the same as TestSharesOfMemory for the number of connections. Only root and callers without
// a user displace their own, beginning with the oldest.
func TestSharesOfConnections(t *testing.T) {
	const places = 90
	for _, test := range []struct {
		first, second Identity
		kept          int // by the first one
	}{
		{alice, bob, 45},
		{alice, root, 10},
		{anonymous, alice, 10},
		{alice, anonymous, 80},
		{alice, alice, places},
		{anonymous, anonymous, 0},
		{root, root, 0},
	} {
		q := New(limit, places)
		var first []*Account
		for range places {
			first = append(first, open(t, q, test.first))
		}
		for range places {
			_, _ = q.Open(test.second, func() {})
		}

		for i, a := range first {
			if want := i < places-test.kept; a.closed != want {
				t.Fatalf("connection %d of %v is displaced by %v: %v, want %v",
					i, test.first, test.second, a.closed, want)
			}
		}
		if q.Used() != places*ConnectionBytes {
			t.Errorf("%d connections are charged, want %d", q.Used()/ConnectionBytes, places)
		}
	}
}

// TestAccountsAddUp: after any sequence of operations the sums are right and within the limits, and nothing remains.
func TestAccountsAddUp(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	q := New(limit, 20)
	identities := []Identity{anonymous, alice, bob, root}
	accounts := []*Account{open(t, q, alice)}

	for step := range 20_000 {
		id := identities[random.IntN(len(identities))]
		a := accounts[len(accounts)-1-random.IntN(min(len(accounts), 30))]
		switch random.IntN(10) {
		case 0, 1:
			if a, err := q.Open(id, func() {}); err == nil {
				accounts = append(accounts, a)
			}
		case 2:
			a.Close()
		case 3:
			a.Identify(id)
		case 4:
			a.Release(a.used / 2)
		default:
			_ = a.Reserve(random.Int64N(limit >> random.IntN(12)))
		}

		var total int64
		for _, s := range q.mu.shares {
			var sum int64
			for a := range s.accounts {
				sum += a.used
			}
			if sum != s.used {
				t.Fatalf("step %d: %v holds %d bytes, its accounts %d", step, s.Identity, s.used, sum)
			}
			total += sum
		}
		if total != q.Used() || total > limit || q.mu.connections > 20 {
			t.Fatalf("step %d: %d bytes in accounts, %d used, %d connections", step, total, q.Used(), q.mu.connections)
		}
	}

	for _, a := range accounts {
		a.Close()
		a.Release(7) // a late release
	}
	if q.Used() != 0 || len(q.mu.shares) != 0 || q.mu.connections != 0 {
		t.Errorf("%d bytes, %d shares and %d connections remain", q.Used(), len(q.mu.shares), q.mu.connections)
	}
}

// TestAwait: a request waits for room until its timeout. It does not wait for bytes that can never fit.
func TestAwait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := open(t, New(limit, 10), alice)
		fill(a, spareResponse)
		began := time.Now()
		if err := a.Await(t.Context(), 100, time.Second); !errors.Is(err, ErrFull) || time.Since(began) < time.Second {
			t.Errorf("after %v: %v", time.Since(began), err)
		}

		time.AfterFunc(time.Second/2, func() { a.Release(100) })
		if err := a.Await(t.Context(), 100, time.Second); err != nil {
			t.Errorf("there is room, and waiting ends with %v", err)
		}

		began = time.Now()
		err := a.Await(t.Context(), limit, time.Second)
		if !errors.As(err, new(*TooLargeError)) || time.Since(began) != 0 {
			t.Errorf("for what can never fit it waited %v: %v", time.Since(began), err)
		}

		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if err := a.Await(ctx, 100, time.Second); !errors.Is(err, context.Canceled) {
			t.Errorf("with a canceled context: %v", err)
		}
	})
}

// TestWaitingDisplacesLate: a large response gives another identity time to read its responses before it displaces it.
func TestWaitingDisplacesLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := New(limit, 10)
		holder := open(t, q, alice)
		fill(holder, spareResponse)

		began := time.Now()
		err := open(t, q, bob).Await(t.Context(), limit/4, ResponseTimeout)
		if took := time.Since(began); err != nil || !holder.closed || took < maxPatience/4 || took > maxPatience/3 {
			t.Errorf("after %v: %v; displaced: %v", took, err, holder.closed)
		}
	})
}

// respond builds a response of 100 parts slowly, and holds it for a moment.
func respond(ctx context.Context, r *Reservation, bytes int) error {
	defer func() { r.Account.Release(r.Bytes) }()
	parts := func(add func(int) error) (err error) {
		for i := 0; i < 100 && err == nil; i++ {
			<-time.After(time.Millisecond)
			err = add(bytes / 100)
		}
		return err
	}

	if parts(r.Add) == nil {
		return nil
	}
	if err := r.Await(ctx, parts); err != nil {
		return err
	}
	return parts(r.Add)
}

// TestResponsesTakeTurns: responses that fill the quota together when each is partly built all succeed at their second
// attempt.
func TestResponsesTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := New(limit, 100)
		var all sync.WaitGroup
		for i := range 20 {
			r := &Reservation{Account: open(t, q, Identity{Name: fmt.Sprint(i % 3), Rank: RankUser}), Copies: 1}
			all.Go(func() {
				if err := respond(t.Context(), r, limit/5*3); err != nil {
					t.Errorf("response %d: %v", i, err)
				}
			})
		}

		all.Wait()
		if q.Used() != 20*ConnectionBytes {
			t.Errorf("%d bytes are used, want those of 20 connections", q.Used())
		}
	})
}

// TestWaitingRequestsAreBounded: large requests fill the quota and each needs room for a response. Some fail at once,
// so that the others succeed.
func TestWaitingRequestsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = limit / 32
		a := open(t, New(limit, 1), alice)
		requests := 0
		for a.Reserve(size) == nil {
			requests++
		}

		began := time.Now()
		results := make(chan error)
		for range requests {
			go func() {
				err := respond(t.Context(), &Reservation{Account: a, Copies: 1, RequestBytes: size}, 4*size)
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
		if took := time.Since(began); succeeded < 8 || took >= ResponseTimeout {
			t.Errorf("%d of %d requests succeeded in %v, want at least 8", succeeded, requests, took)
		}
	})
}

// TestGateIsFair: a write waits for at most two of another identity, however many of them came first.
func TestGateIsFair(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q, g := New(limit, 2), NewGate(100)
		flood := open(t, q, alice)
		var all sync.WaitGroup
		for range 10 {
			all.Go(func() {
				if g.Enter(t.Context(), flood, 1000) == nil {
					<-time.After(time.Second)
					g.Leave(1000)
				}
			})
		}
		synctest.Wait()

		began := time.Now()
		if err := g.Enter(t.Context(), open(t, q, bob), 1); err != nil || time.Since(began) != 2*time.Second {
			t.Fatalf("after %v: %v", time.Since(began), err)
		}
		g.Leave(1)
		all.Wait()
	})
}

// TestLargeWritesLeaveSmallOnesTheirLane: small writes do not wait for the large writes of any identity.
func TestLargeWritesLeaveSmallOnesTheirLane(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q, g := New(limit, 2), NewGate(1<<20)
		flood, other := open(t, q, alice), open(t, q, bob)
		var all sync.WaitGroup
		for range 4 {
			all.Go(func() {
				if g.Enter(t.Context(), flood, 1400<<10) == nil {
					<-time.After(time.Second)
					g.Leave(1400 << 10)
				}
			})
		}
		synctest.Wait()

		began := time.Now()
		for _, a := range []*Account{other, other, other, flood} {
			if err := g.Enter(t.Context(), a, 10<<10); err != nil || time.Since(began) > 0 {
				t.Errorf("after %v: %v", time.Since(began), err)
			}
		}
		all.Wait()
	})
}

// TestGateBoundsTheNumberOfWrites: tiny writes wait at the gate, in turns, before the log refuses them for their
// number.
func TestGateBoundsTheNumberOfWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := NewGate(16 << 20)
		flood := open(t, New(limit, 1), alice)

		entered := 0
		for g.Enter(t.Context(), flood, 1) == nil {
			entered++
		}
		if entered != maxLaneWrites {
			t.Errorf("%d writes have entered, want %d", entered, maxLaneWrites)
		}
	})
}

// TestEventsShareTheQuota: queued events take room from requests, and requests from all but a few events.
func TestEventsShareTheQuota(t *testing.T) {
	q := New(limit, 1)
	a := open(t, q, alice)
	q.ChargeEvents(limit / 5)
	if !q.RoomForEvents() {
		t.Error("no room for events in a quota that is mostly free")
	}

	fill(a, spareArriving)
	if a.used > limit/5*4 || q.RoomForEvents() {
		t.Errorf("requests got %d bytes beside the events; room for more events: %v", a.used, q.RoomForEvents())
	}

	q.ChargeEvents(-limit / 5)
	fill(a, spareArriving)
	if !q.RoomForEvents() {
		t.Error("no room for a first event")
	}
}

// TestListener: a connection has an account from accept to close, and is closed if it is displaced.
func TestListener(t *testing.T) {
	inner, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer inner.Close()

	q := New(limit, 1)
	l := q.Listener(inner, func(net.Conn) Identity { return anonymous })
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
		if AccountOf(server.RemoteAddr()) == nil || server.RemoteAddr().String() != client.LocalAddr().String() {
			t.Fatalf("the connection from %v has no account", server.RemoteAddr())
		}
		return client, server
	}

	displaced, _ := connect()
	_, server := connect()
	if err := displaced.SetReadDeadline(time.Now().Add(10 * time.Second)); err != nil {
		t.Fatal(err)
	}
	if _, err := displaced.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("the displaced connection is open: %v", err)
	}

	if err := server.Close(); err != nil || q.Used() != 0 {
		t.Errorf("%d bytes are used after the connection's end: %v", q.Used(), err)
	}
}
