package admission

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"raftsman.dev/node/server/admission/fair"
)

// A read needs one of a few processor slots for each step of its work. If a step takes longer than blockedAfter, the
// read counts as blocked on the disk, and its processor goes to other work. The number of blocked reads is limited,
// both per user and per member. These tests simulate slow steps on a fake clock.

// coldStep is the duration of a step that misses the cache and blocks on the disk.
const coldStep = 300 * time.Millisecond

// slowReads is a controller with two processors, and helpers that simulate reads whose steps each take stepTime.
type slowReads struct {
	*Controller
	ctx      context.Context
	stepTime time.Duration
	all      sync.WaitGroup
	running  atomic.Int64 // number of reads in progress
}

// withSlowReads runs test on a fake clock. Afterwards it cancels the reads and checks that they released everything.
func withSlowReads(t *testing.T, stepTime time.Duration, test func(*testing.T, *slowReads)) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		r := &slowReads{Controller: newController(limit, 1000), ctx: ctx, stepTime: stepTime}
		r.processors = fair.New("processors", 2, "slots")
		test(t, r)

		cancel()
		r.all.Wait()
		if used := r.processors.Used(); used != 0 {
			t.Errorf("%d processors are in use after all reads ended, want 0", used)
		}
		// With a limit of 1, MarkBlocked succeeds only if no other ticket is blocked.
		if !r.processors.Ticket(root).MarkBlocked(fair.Request{}, 1) {
			t.Error("a ticket still counts as blocked after all reads ended")
		}
	})
}

// read simulates the work of a read. Each step takes stepTime, and then calls step, which may queue for a processor.
func (r *slowReads) read(steps int, step func() error) (err error) {
	r.running.Add(1)
	defer r.running.Add(-1)

	for i := 0; i < steps && err == nil; i++ {
		<-time.After(r.stepTime)
		err = step()
	}
	return err
}

// list simulates a Range request with the given number of slow steps.
func (r *slowReads) list(a *Account, steps int) error {
	memory := ResponseMemory{Account: a, Copies: 1}
	return memory.Scan(r.ctx, func(_ func(int) error, step func() error) error { return r.read(steps, step) })
}

// stream simulates a RangeStream request with two slow steps per chunk.
func (r *slowReads) stream(a *Account, chunks int) (err error) {
	slot := a.Slot(r.ctx)
	for i := 0; i < chunks && err == nil; i++ {
		err = slot.Run(func() error { return r.read(2, slot.Step) })
		slot.EndChunk()
	}
	return err
}

// checkShortWork runs each kind of short work for the account, and checks that it is not held up by the slow reads. It
// may wait only until a running read is marked as blocked, which takes blockedAfter. The check allows twice that.
func (r *slowReads) checkShortWork(t *testing.T, a *Account) {
	t.Helper()
	nothing := func() error { return nil }

	for name, work := range map[string]func() error{
		"list":    func() error { return r.list(a, 0) },
		"stream":  func() error { return a.Slot(r.ctx).Run(nothing) },
		"message": func() error { return a.MessageSlot(r.ctx).Run(nothing) },
	} {
		// Start each kind of work at a different point in the slow reads' steps.
		<-time.After(r.stepTime / 3)
		began := time.Now()
		if err := work(); err != nil {
			t.Errorf("short %s of %s: error = %v, want nil", name, a.User().Name, err)
		}
		if took := time.Since(began); took > 2*blockedAfter {
			t.Errorf("short %s of %s took %v, want at most %v", name, a.User().Name, took, 2*blockedAfter)
		}
	}
}

// TestShortWorkPassesSlowReads checks that long reads which block on the disk do not delay any user's short work,
// however many there are, and that only a few of them are open at a time.
func TestShortWorkPassesSlowReads(t *testing.T) {
	for name, read := range map[string]func(*slowReads, *Account, int) error{
		"lists":   (*slowReads).list,
		"streams": (*slowReads).stream,
	} {
		// The steps are a little shorter than blockedAfter, longer than it, and far longer.
		for _, stepTime := range []time.Duration{2 * timeSlice, 10 * time.Millisecond, coldStep} {
			for _, reads := range []int{2, 20} {
				test := func(t *testing.T, r *slowReads) {
					a := open(t, r.Controller, alice)
					// Start reads that outlast the test. Stagger them, so that their steps do not end at the same time.
					for range reads {
						r.all.Go(func() { _ = read(r, a, 1000) })
						<-time.After(stepTime * 33 / 10)
					}
					<-time.After(time.Second) // by now, all reads have been classified as long

					r.checkShortWork(t, a)
					r.checkShortWork(t, open(t, r.Controller, bob))
					if n := r.running.Load(); n < 2 || n > 4 {
						t.Errorf("%d long reads are open, want one or two for each processor", n)
					}
				}
				t.Run(fmt.Sprint(reads, " ", name, " ", stepTime), func(t *testing.T) {
					withSlowReads(t, stepTime, test)
				})
			}
		}
	}
}

// TestShortWorkPassesColdShortReads covers reads that block on the disk in their only step, such as a count or a small
// transaction. A few of them must not delay the same user, and a flood of all kinds of reads must not delay another
// user.
func TestShortWorkPassesColdShortReads(t *testing.T) {
	withSlowReads(t, coldStep, func(t *testing.T, r *slowReads) {
		a := open(t, r.Controller, alice)
		// Six reads stay below the limit for one user, which is maxBlockedPerShortFlow for each of the two processors.
		for range 6 {
			r.all.Go(func() { _ = r.list(a, 1) })
		}
		r.checkShortWork(t, a)

		// Now alice floods the member with lists of all lengths and with streams, and bob must not notice.
		for i := range 1000 {
			r.all.Go(func() { _ = r.list(a, 1+i%10) })
			r.all.Go(func() { _ = r.stream(a, 10) })
		}
		for range 20 {
			r.checkShortWork(t, open(t, r.Controller, bob))
		}
	})
}

// TestBlockedReadsAreBounded checks the member-wide limit: on a stalled disk, the reads of many users do not all start.
func TestBlockedReadsAreBounded(t *testing.T) {
	withSlowReads(t, time.Minute, func(t *testing.T, r *slowReads) {
		for i := range 200 {
			a := open(t, r.Controller, fair.User{Name: fmt.Sprint(i), Class: fair.Normal})
			r.all.Go(func() { _ = r.list(a, 1) })
		}

		// Each processor has handed off maxBlockedPerMember reads, and is now occupied by one more.
		<-time.After(time.Second)
		if got, want := r.running.Load(), (maxBlockedPerMember+1)*r.processors.Capacity(); got != want {
			t.Errorf("%d reads have begun, want %d", got, want)
		}
	})
}

// TestComputationKeepsItsProcessor checks that a slow password check is not treated as blocked, because it really uses
// its processor.
func TestComputationKeepsItsProcessor(t *testing.T) {
	withSlowReads(t, time.Second, func(t *testing.T, r *slowReads) {
		for i := range 10 {
			a := open(t, r.Controller, anonymous)
			r.all.Go(func() { _ = a.RunLogin(r.ctx, fmt.Sprint(i), func() error { return r.read(1, r.ctx.Err) }) })
		}

		<-time.After(time.Second / 2)
		if got := r.running.Load(); got != r.processors.Capacity() {
			t.Errorf("%d password checks are running, want %d (one per processor)", got, r.processors.Capacity())
		}
	})
}
