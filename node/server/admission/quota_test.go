package admission

import (
	"context"
	"errors"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

const limit = 1200

// fill reserves byte by byte until there is no room.
func fill(a *Account) (got int64) {
	for a.Reserve(1) == nil {
		got++
	}
	return got
}

// TestShares: each account gets half of what is free, so there is always memory left for the next one.
func TestShares(t *testing.T) {
	q := New(limit)
	var all []*Account
	for range 10 {
		a := q.Open(nil)
		all = append(all, a)
		before := limit - q.Used()
		if got := fill(a); got != before/2 {
			t.Errorf("account %d got %d of %d bytes", len(all), got, before)
		}
	}

	// When a large account releases memory, the others get their share.
	all[0].Release(limit / 2)
	if got := fill(all[9]); got < limit/8 {
		t.Errorf("%d bytes were released, and another account got %d of them", limit/2, got)
	}

	for _, a := range all {
		a.Close()
		a.Release(7) // a late release, after Close
	}

	if used := q.Used(); used != 0 {
		t.Errorf("%d bytes are used without an account", used)
	}
}

// TestAwait: a request waits for room for at most WaitTimeout. It does not wait for bytes that can never fit.
func TestAwait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := New(limit)
		a := q.Open(nil)
		fill(a)
		began := time.Now()
		if err := a.Await(t.Context(), 1, WaitTimeout); !errors.Is(err, ErrFull) || time.Since(began) != WaitTimeout {
			t.Errorf("after %v: %v", time.Since(began), err)
		}

		time.AfterFunc(WaitTimeout/2, func() { a.Release(100) })
		if err := a.Await(t.Context(), 100, WaitTimeout); err != nil {
			t.Errorf("there is room, and waiting ends with %v", err)
		}

		began = time.Now()
		if err := a.Await(t.Context(), limit/2+1, WaitTimeout); !errors.Is(err, ErrFull) || time.Since(began) != 0 {
			t.Errorf("for what can never fit it waited %v: %v", time.Since(began), err)
		}

		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if err := a.Await(ctx, 1, WaitTimeout); !errors.Is(err, context.Canceled) {
			t.Errorf("with a canceled context: %v", err)
		}
	})
}

// TestWaitingRequestsAreBounded: the memory of waiting requests is bounded, too.
func TestWaitingRequestsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := New(limit).Open(nil)
		fill(a)
		began, failed := time.Now(), make(chan time.Duration)
		const requests = 10

		for range requests {
			go func() {
				if err := a.Admit(t.Context(), limit/10); !errors.Is(err, ErrFull) {
					t.Errorf("there is no room: %v", err)
				}
				failed <- time.Since(began)
			}()
		}

		waited := 0
		for range requests {
			if took := <-failed; took > 0 {
				waited++
			}
		}

		if waited != 2 {
			t.Errorf("%d requests of a tenth of the quota each waited, want 2 (a quarter of the quota)", waited)
		}
	})
}

// TestReservation: the memory reserved for a response is released, also while the request waits for the next attempt.
func TestReservation(t *testing.T) {
	q := New(limit)
	a := q.Open(nil)
	h := a.NewReservation(1)
	var err error
	for err == nil {
		err = h.Add(100)
	}
	if !errors.Is(err, ErrFull) || q.Used() != limit/2 {
		t.Errorf("%d bytes are used: %v", q.Used(), err)
	}
	if err := h.Await(t.Context()); !errors.Is(err, ErrFull) || q.Used() != 0 {
		t.Errorf("%d bytes are used while it waits for what never fits: %v", q.Used(), err)
	}

	// After the wait the memory is reserved for this request.
	other := a.NewReservation(1)
	if err := errors.Join(other.Add(limit/2), h.Add(100)); !errors.Is(err, ErrFull) {
		t.Fatalf("there is room beside half of the quota: %v", err)
	}
	other.Release()
	if err := h.Await(t.Context()); err != nil || q.Used() != 100 || h.Add(100) != nil || q.Used() != 100 {
		t.Errorf("%d bytes are used after waiting for 100: %v", q.Used(), err)
	}
	h.Release()
	if q.Used() != 0 {
		t.Errorf("%d bytes are used in the end", q.Used())
	}
}

// TestSweep: a client is disconnected when a response makes no progress, but not when it progresses slowly.
func TestSweep(t *testing.T) {
	q := New(limit)
	disconnected := map[string]bool{}

	open := func(name string, pieces int) *OutgoingResponse {
		x := &OutgoingResponse{Account: q.Open(func() { disconnected[name] = true }), Bytes: 10}
		x.Account.Exchange(0, 10)
		x.Send(pieces)
		return x
	}

	open("stuck", 2)
	slow := open("slow", 5)
	open("done", 1).Written()
	q.Sweep()
	if len(disconnected) > 0 {
		t.Errorf("after less than a period %v were disconnected", disconnected)
	}

	for range 4 {
		slow.Written()
		q.Sweep()
	}

	if !disconnected["stuck"] || len(disconnected) != 1 || q.Disconnected() == 0 {
		t.Errorf("disconnected: %v", disconnected)
	}

	slow.Written()
	if used := q.Used(); used != 10 {
		t.Errorf("%d bytes are used, 10 are not sent", used)
	}
}

// TestSweepLastResponses: gRPC may have silently dropped the last response of a stream. Clients are disconnected for
// such responses only once these take too much of the quota, and then the client with the most bytes of them.
func TestSweepLastResponses(t *testing.T) {
	q := New(limit)
	disconnected := map[string]bool{}

	open := func(name string, bytes int64, last bool) *OutgoingResponse {
		x := &OutgoingResponse{Account: q.Open(func() { disconnected[name] = true }), Bytes: bytes, IsLast: last}
		x.Account.Exchange(0, bytes)
		x.Send(1)
		return x
	}

	open("one", limit/12, true)
	ended := open("ended", limit/12, false)
	ended.MarkLast()
	for range 3 {
		q.Sweep()
	}

	if len(disconnected) > 0 {
		t.Errorf("disconnected although answers take a sixth of the quota: %v", disconnected)
	}

	open("greedy", limit/6, true)
	q.Sweep()
	q.Sweep()
	if !disconnected["greedy"] || len(disconnected) != 1 {
		t.Errorf("disconnected for a third of the quota: %v", disconnected)
	}

	ended.Written()
	if used, want := q.Used(), int64(limit/12+limit/6); used != want {
		t.Errorf("%d bytes are used, %d are not sent", used, want)
	}
}

// TestListener: a connection has an account from accept to close, and is closed if its client does not read.
func TestListener(t *testing.T) {
	inner, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer inner.Close()

	q := New(limit)
	client, err := net.Dial("tcp", inner.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	server, err := q.Listener(inner).Accept()
	if err != nil {
		t.Fatal(err)
	}

	a := AccountOf(server.RemoteAddr())
	if a == nil || server.RemoteAddr().String() != client.LocalAddr().String() {
		t.Fatalf("the connection from %v has no account", server.RemoteAddr())
	}

	a.Exchange(0, 10)
	(&OutgoingResponse{Account: a, Bytes: 10}).Send(1)
	q.Sweep()
	q.Sweep()
	if err := client.SetReadDeadline(time.Now().Add(10 * time.Second)); err != nil {
		t.Fatal(err)
	}
	if _, err := client.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("the client's connection is open: %v", err)
	}

	_ = server.Close() // already closed by Sweep
	if used := q.Used(); used != 0 {
		t.Errorf("%d bytes are used after the connection's end", used)
	}
}
