package admission

import (
	"context"
	"errors"
	"time"

	"raftsman.dev/node/server/admission/fair"
)

// timeSlice is how long work keeps a processor while other work waits for one.
const timeSlice = 2 * time.Millisecond

// LargeMessageBytes is the size above which a message is decoded or encoded in a slot.
const LargeMessageBytes = 16 << 10

// Slot is the right of one request to keep a processor busy. Go runs all goroutines in rotation, so without slots a
// thousand scans would delay each step of Raft by a thousand time slices. A slot is used by one goroutine.
type Slot struct {
	ctx        context.Context
	controller *Controller
	owner      fair.User
	ticket     *fair.Ticket
	since      time.Time // the beginning of the time slice
	length     fair.Length
	loan       loan
}

func (c *Controller) slot(ctx context.Context, owner fair.User) *Slot {
	return &Slot{ctx: ctx, controller: c, owner: owner, ticket: c.processors.Ticket(owner)}
}

// readSlot returns a slot for work that reads the store, and so may wait for the disk.
func (c *Controller) readSlot(ctx context.Context, owner fair.User, length fair.Length) *Slot {
	s := c.slot(ctx, owner)
	s.length = length
	s.loan.allowed = true
	return s
}

// Slot returns a slot for a read of unknown length. It has no processor until its first Step. The caller must call
// Release.
func (a *Account) Slot(ctx context.Context) *Slot {
	return a.controller.readSlot(ctx, a.User(), fair.Unknown)
}

// LongSlot is Slot for work that is known to be long. The other work of its user does not wait behind it.
func (a *Account) LongSlot(ctx context.Context) *Slot {
	return a.controller.readSlot(ctx, a.User(), fair.Long)
}

// MessageSlot is Slot for decoding or encoding one message, which does not wait behind the scans of its user.
func (a *Account) MessageSlot(ctx context.Context) *Slot {
	return a.controller.slot(ctx, a.user.Load().messages)
}

// BackgroundReadSlot is Slot for a pass over the whole store. It has the share of the user's BackgroundSlot.
func (a *Account) BackgroundReadSlot(ctx context.Context) *Slot {
	return a.controller.readSlot(ctx, fair.User{Name: a.User().Name, Class: fair.Background}, fair.Long)
}

// BackgroundSlot is Slot for background computation. All work with the same name has one share.
func (a *Account) BackgroundSlot(ctx context.Context, name string) *Slot {
	return a.controller.slot(ctx, fair.User{Name: name, Class: fair.Background})
}

// RunLogin checks a password in the BackgroundSlot with the given name. A connection queues one login at a time, so
// that its thousands of guesses do not stand before the login of another client with the same address. The error is
// that of Slot.Run.
func (a *Account) RunLogin(ctx context.Context, name string, check func() error) error {
	select {
	case a.login <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(ResponseTimeout):
		return a.Refuse(a.controller.processors.Reject(1))
	}
	defer func() { <-a.login }()

	return a.BackgroundSlot(ctx, name).Run(check)
}

// SetApplying takes a processor for the applier, without waiting, or returns it. Every write and every linearizable
// read waits for that one goroutine.
func (c *Controller) SetApplying(working bool) {
	if working {
		c.applier.Add(1)
	} else {
		c.applier.Add(-1)
	}
}

// Step precedes each part of the work. It waits for a processor if the slot has none, or if its time slice is over. The
// error matches ErrFull, or is the context's.
func (s *Slot) Step() (err error) {
	if s.loan.started && time.Since(s.since) < timeSlice {
		return nil // some reads take a step for every key, which is too often to reset a timer
	}

	s.stopLoanTimer()
	defer s.startLoanTimer()

	r := s.request()
	switch {
	case s.loan.active || s.isSliceOver():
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
	return fair.Request{Cost: 1, Timeout: ResponseTimeout, MaxLoans: s.maxLoans(), Length: s.length}
}

// errLongRead stops an attempt of ResponseMemory.Scan.
var errLongRead = errors.New("the read must wait behind other long work")

// stepOfScan is Step within a read. The read has turned out to have at least the given length.
func (s *Slot) stepOfScan(length fair.Length) error {
	if length <= s.length {
		return s.Step()
	}

	s.stopLoanTimer()
	s.length = length
	if s.controller.processors.HasBacklog(s.owner, s.request()) {
		return errLongRead
	}
	return s.Step()
}

// Release returns the processor, if the slot has one. It must precede every wait for a client, for memory or for
// another member. It does nothing for a nil slot.
func (s *Slot) Release() {
	if s == nil {
		return
	}

	s.stopLoanTimer()
	if s.loan.active || s.ticket.Held() > 0 {
		s.endSlice()
		s.ticket.Release()
	}
}

// EndChunk is Release after a chunk of a stream. Streams of a single chunk do not wait behind its further chunks.
func (s *Slot) EndChunk() {
	s.Release()
	s.length = fair.Continued
}

// Run runs work between Step and Release. The error comes from Step or work.
func (s *Slot) Run(work func() error) error {
	defer s.Release()
	if err := s.Step(); err != nil {
		return err
	}
	return work()
}

// endSlice counts the time slices for which the slot has held its processor beyond the admitted one. A password hash
// takes about thirty. The caller yields or releases the ticket next, which also ends a loan.
func (s *Slot) endSlice() {
	held := time.Since(s.since)
	if s.loan.active {
		held = s.loan.since.Sub(s.since)
		s.loan.active = false
	}

	if slices := int64(held / timeSlice); slices > 1 {
		s.ticket.Book(s.request(), slices-1)
	}
}

// passProcessors waits for a processor on behalf of a library, which may block at any point and so cannot hold a Slot.
// A new goroutine returns the processor. It runs at once on an idle member, and otherwise when the caller has blocked.
func (a *Account) passProcessors() {
	slot := a.MessageSlot(context.Background())
	_ = slot.Step() // after the timeout the caller continues without one
	go slot.Release()
}

// More than burstSteps frames or messages in burstTime are a flood.
const (
	burstSteps = 64
	burstTime  = 10 * time.Millisecond
)

// Burst makes a flood of small frames or messages queue for the processors, like other long work. Each goroutine that
// reads them has its own.
type Burst struct {
	steps int
	began time.Time
}

// Step precedes a frame or a message.
func (b *Burst) Step(a *Account) {
	b.steps++
	if b.steps%burstSteps != 0 {
		return
	}

	if time.Since(b.began) < burstTime {
		a.passProcessors()
	}
	b.began = time.Now()
}

// The queue for writes is full with maxWrites of any size, or with writes that may visit MaxWriteWork keys. Every later
// write waits until they are applied.
const (
	maxWrites    = 1024
	MaxWriteWork = 100_000
)

// AdmitWrite waits until a write may be proposed that has some bytes, and may visit work keys. The caller ends the
// ticket once the write is applied or lost, and not earlier because its client has left. The error matches ErrFull, or
// is the context's.
func (a *Account) AdmitWrite(ctx context.Context, bytes, work int) (*fair.Ticket, error) {
	writes := a.controller.writes
	cost := max(int64(bytes), writes.Capacity()/maxWrites, writes.Capacity()*int64(work)/MaxWriteWork)

	ticket := writes.Ticket(a.User())
	if err := ticket.Admit(ctx, fair.Request{Cost: cost, Timeout: a.controller.cfg.WriteTimeout}); err != nil {
		return nil, a.controller.logIfFull(a.User(), err)
	}
	return ticket, nil
}
