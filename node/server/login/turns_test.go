package login

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"raftsman.dev/node/outcome"
)

// slowHashes makes a fixture compute one hash at a time, each when the test sends on the returned channel.
func slowHashes(f *fixture) chan<- struct{} {
	step := make(chan struct{})
	f.turns.slots = 1
	f.compare = func(_, password []byte) error {
		<-step
		if string(password) != "p" {
			return ErrFailed
		}
		return nil
	}
	return step
}

func from(host, port int) Origin {
	return Origin{Address: fmt.Sprintf("10.0.%d.%d:%d", host/256, host%256, 1000+port)}
}

// TestGuessingDoesNotDelayLogins: 200 clients send wrong passwords in a loop. A correct login of u waits for a few
// hashes only, also if they guess its name or share its address.
func TestGuessingDoesNotDelayLogins(t *testing.T) {
	ipv6 := func(i int) Origin { return Origin{Address: fmt.Sprintf("[2001:db8::%x]:1000", i)} }
	for name, guess := range map[string]func(client, try int) (Origin, string){
		"its name, from another address": func(i, _ int) (Origin, string) { return from(2, i), "u" },
		"its name, on one connection":    func(int, int) (Origin, string) { return from(1, 1), "u" },
		"its name, on many connections":  func(i, _ int) (Origin, string) { return from(1, 1+i), "u" },
		"one name, on new connections":   func(i, n int) (Origin, string) { return from(1, 1+i+200*n), "root" },
		"new names, from new addresses":  func(i, n int) (Origin, string) { return ipv6(i + 200*n), fmt.Sprint(i, n) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture("simple")
				step := slowHashes(f)
				ctx, cancel := context.WithCancel(t.Context())

				var clients sync.WaitGroup
				for i := range 200 {
					clients.Go(func() {
						for try := 0; ctx.Err() == nil; try++ {
							origin, user := guess(i, try)
							_, _ = f.Login(ctx, f.state, origin, user, "wrong")
						}
					})
				}
				synctest.Wait()

				var served atomic.Bool
				clients.Go(func() {
					_, err := f.Login(ctx, f.state, from(1, 0), "u", "p")
					served.Store(err == nil)
				})

				for range 3 {
					synctest.Wait()
					step <- struct{}{}
				}
				synctest.Wait()
				if !served.Load() {
					t.Error("the correct login waits for more than 3 hashes")
				}

				cancel()
				close(step)
				clients.Wait()
			})
		})
	}
}

// TestFullQueueRejectsBusiestSource: the queue is bounded, and its last place goes to the source with fewer logins.
func TestFullQueueRejectsBusiestSource(t *testing.T) {
	q := turns{slots: 1, now: newFixture("simple").now}
	running := q.enter(from(2, 0), "u")
	oldest := q.enter(from(2, 0), "u")
	for range maxWaiting - 1 {
		q.enter(from(2, 0), "u")
	}

	other := q.enter(from(1, 0), "u")
	q.finish(running, true)
	if len(other.turn) != 1 || <-other.turn != nil {
		t.Error("the other source is not next")
	}
	if len(oldest.turn) != 1 || !errors.Is(<-oldest.turn, outcome.ErrBusy) {
		t.Error("no login of the busy source is rejected")
	}
}

// TestBusySourceGetsTurns: its logins are served even while those of other sources never end.
func TestBusySourceGetsTurns(t *testing.T) {
	q := turns{slots: 1, now: newFixture("simple").now}
	running := q.enter(from(2, 0), "u")
	waiting := q.enter(from(2, 0), "u")
	for i := range oldestEvery {
		other := q.enter(from(3+i, 0), "u")
		q.finish(running, true)
		running = other
	}
	if len(waiting.turn) != 1 {
		t.Error("the login is still waiting")
	}
}
