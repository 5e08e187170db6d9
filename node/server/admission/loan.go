package admission

import (
	"time"

	"raftsman.dev/node/server/admission/fair"
)

// A step of a read takes about a millisecond if its data is in memory, and up to a second if it is on a network volume.
// The read cannot release its processor before it blocks, because only the kernel knows what the page cache contains.
// Instead, a timer lends the processor of a slow step to other work, much as the Go runtime does for a slow system
// call. The read queues again before its next step. For example, with two processors:
//
//	0 ms     lists A and B begin a step, and wait for the disk; list C and a list of one key queue
//	5 ms     A and B lend their processors; the list of one key is served
//	300 ms   A and B get processors for their next steps, and lend them again 5 ms later
//
// Long lists such as C stop being admitted once their line has a loan for each processor. So the number of open
// iterators remains bounded, and one user cannot fill the disk's queue with lists.

// lendAfter is how long a read may keep its processor without queueing again. It covers a time slice and the processor
// time of an ordinary step. So loans admit no more work than the processors can do, even if the disk was not the reason
// for a slow step.
const lendAfter = 5 * time.Millisecond

// Limits for the number of loans, per processor.
const (
	// loansPerLine applies to the reads of one user and one length.
	loansPerLine = 1
	// loansPerShortLine is higher, because every list and transaction takes its first step in the line for short work.
	loansPerShortLine = 4
	// loansPerMember bounds the blocked threads. It is more than all lines of one user can take. Beyond it, a slow step
	// keeps its processor.
	loansPerMember = 16
)

// loan is the part of a Slot that lends its processor. Between startLoanTimer and stopLoanTimer, the timer's goroutine
// may read the slot and write active and since.
type loan struct {
	allowed bool // false for pure computation, which does use its processor during a long step
	active  bool
	since   time.Time

	timer   *time.Timer
	started bool
	fired   chan struct{} // receives a value when lend has ended
}

func (s *Slot) maxLoans() int64 {
	if s.length == fair.Short {
		return loansPerShortLine * s.controller.processors.Capacity()
	}
	return loansPerLine * s.controller.processors.Capacity()
}

func (s *Slot) startLoanTimer() {
	if !s.loan.allowed || s.ticket.Held() == 0 {
		return
	}

	s.loan.started = true
	if s.loan.timer == nil {
		s.loan.fired = make(chan struct{}, 1)
		s.loan.timer = time.AfterFunc(lendAfter, s.lend)
	} else {
		s.loan.timer.Reset(lendAfter)
	}
}

func (s *Slot) stopLoanTimer() {
	if s.loan.started && !s.loan.timer.Stop() {
		<-s.loan.fired
	}
	s.loan.started = false
}

func (s *Slot) lend() {
	s.loan.active = s.ticket.Lend(s.request(), loansPerMember*s.controller.processors.Capacity())
	s.loan.since = time.Now()
	s.loan.fired <- struct{}{}
}
