package admission

import (
	"context"
	"errors"
	"time"

	"raftsman.dev/node/server/admission/fair"
)

// timeSlice is how long a request may keep a processor while other requests are waiting for one.
const timeSlice = 2 * time.Millisecond

// LargeMessageBytes is the size above which a message is decoded or encoded in a slot.
const LargeMessageBytes = 16 << 10

// Slot is one request's permit to use a CPU. There are as many permits, called processors, as CPUs. The Go scheduler
// runs all runnable goroutines round-robin, so without slots a thousand concurrent scans would delay each step of the
// Raft loop by a thousand time slices.
//
// The request calls Step before each part of its work, and Release when it has finished or has to wait for something
// else. A slot is in one of three states:
//
//	state      meaning                             the next Step
//	idle       it holds no processor               waits for a processor
//	running    it holds a processor                returns at once, or queues again if timeSlice is over
//	blocked    a slow step has lost its processor  queues again
//
// The state blocked exists because a read can wait for the disk, which would leave its processor unused. A "block
// timer" (detector) therefore runs during each step of a read. If the timer fires, the processor goes to other work.
//
// Slots wait in flows, which are FIFO queues. Each user has one flow for each expected duration of the work
// (fair.Length), so that short work overtakes long work. Users get fair shares of the processors. A Slot is not safe
// for concurrent use.
type Slot struct {
	ctx        context.Context
	controller *Controller
	owner      fair.User
	// ticket is the slot's place in the queue for processors. Its Held method returns 1 while the slot has a processor.
	ticket   *fair.Ticket
	since    time.Time // when the current time slice began
	length   fair.Length
	detector blockDetector
}

func (c *Controller) slot(ctx context.Context, owner fair.User) *Slot {
	return &Slot{ctx: ctx, controller: c, owner: owner, ticket: c.processors.Ticket(owner)}
}

// readSlot returns a slot for work that reads the store, and so may block on the disk.
func (c *Controller) readSlot(ctx context.Context, owner fair.User, length fair.Length) *Slot {
	s := c.slot(ctx, owner)
	s.length = length
	s.detector.enabled = true
	return s
}

// Slot returns a slot for a read of unknown length. The slot holds no processor until the first call to Step. The
// caller must call Release.
func (a *Account) Slot(ctx context.Context) *Slot {
	return a.controller.readSlot(ctx, a.User(), fair.Unknown)
}

// LongSlot is like Slot, but for work that is known to be long. The user's other work does not queue behind it.
func (a *Account) LongSlot(ctx context.Context) *Slot {
	return a.controller.readSlot(ctx, a.User(), fair.Long)
}

// MessageSlot is like Slot, but for decoding or encoding one message. It does not queue behind the user's scans.
func (a *Account) MessageSlot(ctx context.Context) *Slot {
	return a.controller.slot(ctx, a.user.Load().messages)
}

// BackgroundReadSlot is like Slot, but for a scan of the whole store. It uses the same share as a BackgroundSlot with
// the user's name.
func (a *Account) BackgroundReadSlot(ctx context.Context) *Slot {
	return a.controller.readSlot(ctx, fair.User{Name: a.User().Name, Class: fair.Background}, fair.Long)
}

// BackgroundSlot is like Slot, but for background computation. All slots with the same name have one share together.
func (a *Account) BackgroundSlot(ctx context.Context, name string) *Slot {
	return a.controller.slot(ctx, fair.User{Name: name, Class: fair.Background})
}

// RunLogin runs a password check in the BackgroundSlot with the given name. Each connection queues only one login at a
// time, so that thousands of guesses on one connection do not delay another client at the same address. It returns the
// same errors as Slot.Run.
func (a *Account) RunLogin(ctx context.Context, name string, check func() error) error {
	select {
	case a.login <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(ResponseTimeout):
		return a.LogRejection(a.controller.processors.Reject(1))
	}
	defer func() { <-a.login }()

	return a.BackgroundSlot(ctx, name).Run(check)
}

// SetApplying takes a processor for the applier if working is true, and gives the processor back otherwise. The applier
// never waits for a processor, because every write and every linearizable read depends on that one goroutine.
func (c *Controller) SetApplying(working bool) {
	if working {
		c.applier.Add(1)
	} else {
		c.applier.Add(-1)
	}
}

// Step must be called before each part of the work. It waits for a processor if the slot holds none or its time slice
// is over. The error matches ErrFull or is the context's error.
func (s *Slot) Step() (err error) {
	// While the block timer is running, the slot holds a processor, so there is nothing to do within its time slice.
	if s.detector.started && time.Since(s.since) < timeSlice {
		return nil // some reads call Step for every key, which is too often to reset a timer
	}

	s.stopBlockTimer()
	defer s.startBlockTimer()

	r := s.request()
	switch {
	case s.detector.blocked || s.isSliceOver():
		// Give up the processor, if the slot still has it, and queue again.
		s.endSlice()
		err = s.ticket.Yield(s.ctx, r)
	case s.ticket.Held() == 0:
		err = s.ticket.Admit(s.ctx, r)
	default:
		return nil
	}

	s.since = time.Now()
	if err != nil {
		return s.controller.logIfFull(s.owner, err)
	}
	return s.ctx.Err()
}

func (s *Slot) isSliceOver() bool { return s.ticket.Held() > 0 && time.Since(s.since) >= timeSlice }

func (s *Slot) request() fair.Request {
	return fair.Request{Cost: 1, Timeout: ResponseTimeout, MaxBlocked: s.maxBlocked(), Length: s.length}
}

// errLongRead aborts one attempt in ResponseMemory.Scan, which then restarts the read.
var errLongRead = errors.New("the read must wait behind other long work")

// stepOfScan is Step for a read whose length becomes known only as it runs. For example, a range read starts as
// fair.Short, and turns out to be fair.Long. It then moves to the user's flow for long work.
//
// If other reads are waiting in the new flow, stepOfScan returns errLongRead, and the read restarts behind them. It
// must not simply wait, because any number of reads could then pause with their iterators open.
func (s *Slot) stepOfScan(length fair.Length) error {
	if length <= s.length {
		return s.Step()
	}

	s.stopBlockTimer()
	s.length = length
	if s.controller.processors.HasBacklog(s.owner, s.request()) {
		return errLongRead
	}
	return s.Step()
}

// Release returns the processor, if the slot holds one. Call it before waiting for a client, for memory or for another
// member. It does nothing if s is nil.
func (s *Slot) Release() {
	if s == nil {
		return
	}

	s.stopBlockTimer()
	if s.detector.blocked || s.ticket.Held() > 0 {
		s.endSlice()
		s.ticket.Release()
	}
}

// EndChunk releases the slot after one chunk of a streamed read. The remaining chunks queue in a separate flow, so that
// streams with a single chunk do not wait behind them.
func (s *Slot) EndChunk() {
	s.Release()
	s.length = fair.Continued
}

// Run calls Step, work and Release. The error comes from Step or work.
func (s *Slot) Run(work func() error) error {
	defer s.Release()
	if err := s.Step(); err != nil {
		return err
	}
	return work()
}

// endSlice charges the user for the extra time slices if the slot has held its processor for more than one. For
// example, a password hash takes about thirty. Time spent blocked is not charged. The caller must yield or release the
// ticket next, which also clears the ticket's blocked state.
func (s *Slot) endSlice() {
	held := time.Since(s.since)
	if s.detector.blocked {
		held = s.detector.since.Sub(s.since)
		s.detector.blocked = false
	}

	if slices := int64(held / timeSlice); slices > 1 {
		s.ticket.ChargeOverrun(s.request(), slices-1)
	}
}

// waitForProcessor throttles library code that may block at any point. Such code cannot hold a Slot, because it would
// not call Release before it blocks. waitForProcessor therefore waits for a processor, and starts a goroutine that
// releases it. The Go scheduler then chooses the moment of the release:
//
//   - On an idle member, the goroutine runs immediately, and the caller is not throttled.
//   - On a busy member, the goroutine gets no CPU until the caller blocks. The caller thus keeps the processor while it
//     computes, as if it held a Slot.
func (a *Account) waitForProcessor() {
	slot := a.MessageSlot(context.Background())
	_ = slot.Step() // after a timeout, the caller continues without a processor
	go slot.Release()
}

// More than burstSteps frames or messages within burstTime count as a flood.
const (
	burstSteps = 64
	burstTime  = 10 * time.Millisecond
)

// FloodLimiter makes a flood of small frames or messages queue for a processor like other long work, although a single
// one needs no slot. Each goroutine that reads frames or messages has its own FloodLimiter.
type FloodLimiter struct {
	steps int
	began time.Time
}

// Step must be called before each frame or message is handled. It blocks during a flood if the processors are busy.
func (b *FloodLimiter) Step(a *Account) {
	b.steps++
	if b.steps%burstSteps != 0 {
		return
	}

	if time.Since(b.began) < burstTime {
		a.waitForProcessor()
	}
	b.began = time.Now()
}
