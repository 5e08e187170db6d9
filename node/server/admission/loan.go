package admission

import (
	"time"

	"raftsman.dev/node/server/admission/fair"
)

// This file keeps reads that are blocked on the disk from occupying the processor slots.
//
// One step of a read takes about a millisecond if the data is cached, and up to a second if it comes from a network
// volume. The read cannot release its slot before it blocks, because only the kernel knows what is in the page cache.
// Instead, a timer marks a slow step as blocked and hands its processor to other work, much as the Go runtime does for
// a slow system call. The read queues for a processor again before its next step. For example, with two processors:
//
//	0 ms     lists A and B start a step and block on the disk; long list C and a one-key list are queued
//	5 ms     A and B are marked as blocked and lose their processors; the one-key list is served
//	300 ms   A and B get processors for their next steps, and are marked as blocked again 5 ms later
//
// C keeps waiting, because a user may have only one blocked long read per processor. This bounds the number of open
// iterators, and prevents one user from filling the disk's queue with lists.

// blockedAfter is how long a step of a read may take before the read counts as blocked. It is longer than a time slice
// plus the CPU time of an ordinary step. Therefore the processors are not oversubscribed even if a step was slow for a
// reason other than the disk.
const lendAfter = 5 * time.Millisecond

// Limits on the number of blocked reads, per processor.
const (
	// maxBlockedPerFlow applies to each flow (see package fair), that is, to one user's reads of one fair.Length.
	loansPerLine = 1
	// maxBlockedPerShortFlow applies to a user's short reads. It is higher because every list and transaction counts as
	// short during its first step.
	loansPerShortLine = 4
	// maxBlockedPerMember bounds the number of blocked threads. It exceeds the sum of one user's limits. Once it is
	// reached, a slow step keeps its processor.
	loansPerMember = 16
)

// blockDetector is the part of a Slot that detects a blocked step. Between startBlockTimer and stopBlockTimer, the
// timer's goroutine may read the slot and write the fields blocked and since.
type loan struct {
	allowed bool // false for pure computation, which really uses its processor during a long step
	// blocked reports whether the slot has lost its processor, and since is when that happened.
	active bool
	since  time.Time

	timer   *time.Timer
	started bool
	fired   chan struct{} // receives a value when markBlocked has finished
}

// maxBlocked returns how many reads in the slot's flow may be blocked at the same time.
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

// stopBlockTimer stops the timer. If the timer has already fired, it waits for markBlocked to finish.
func (s *Slot) stopLoanTimer() {
	if s.loan.started && !s.loan.timer.Stop() {
		<-s.loan.fired
	}
	s.loan.started = false
}

// markBlocked runs on the timer's goroutine, and hands the slot's processor to other work.
func (s *Slot) lend() {
	s.loan.active = s.ticket.Lend(s.request(), loansPerMember*s.controller.processors.Capacity())
	s.loan.since = time.Now()
	s.loan.fired <- struct{}{}
}
