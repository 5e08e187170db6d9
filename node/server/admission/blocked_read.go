package admission

import (
	"time"

	"raftsman.dev/node/server/admission/fair"
)

// This file keeps reads that are blocked on the disk from occupying the processors. A "processor" is a permit to use a
// CPU, and there are as many as CPUs. A read does its work in steps, and its Slot must hold a processor for each step.

// blockedAfter is how long a step of a read may take before the read counts as blocked and loses its processor.
//
// The timer cannot tell whether a step is waiting for the disk or computing. A computing read that lost its processor
// would keep using a CPU, so more reads would run than there are CPUs. To avoid that, blockedAfter is longer than
// timeSlice (2 ms, a read's turn on a processor while others are waiting) plus the CPU time of an ordinary step.
const blockedAfter = 5 * time.Millisecond

// Limits on the number of blocked reads. Each is multiplied by the number of processors: with 4 processors,
// maxBlockedPerMember allows 64 blocked reads on the whole member.
const (
	// maxBlockedPerFlow applies to each flow. A flow is a queue of reads that wait for a processor. Each user has one
	// flow for each class of read duration (fair.Length), such as short, medium or long.
	maxBlockedPerFlow = 1
	// maxBlockedPerShortFlow applies to a user's short reads. It is higher because every list and transaction counts as
	// short during its first step.
	maxBlockedPerShortFlow = 4
	// maxBlockedPerMember applies to all flows together, and so bounds the number of blocked threads. It exceeds the
	// sum of one user's limits. Once it is reached, a slow step keeps its processor.
	maxBlockedPerMember = 16
)

// blockDetector is the part of a Slot that detects a blocked step. Between startBlockTimer and stopBlockTimer, the
// timer's goroutine may read the slot and write the fields blocked and since.
type blockDetector struct {
	enabled bool // false for pure computation, which really uses its processor during a long step
	// blocked reports whether the slot has lost its processor, and since is when that happened.
	blocked bool
	since   time.Time

	timer   *time.Timer
	started bool
	fired   chan struct{} // receives a value when markBlocked has finished
}

// maxBlocked returns how many reads in the slot's flow may be blocked at the same time.
func (s *Slot) maxBlocked() int64 {
	if s.length == fair.Short {
		return maxBlockedPerShortFlow * s.controller.processors.Capacity()
	}
	return maxBlockedPerFlow * s.controller.processors.Capacity()
}

// startBlockTimer starts timing a step, unless the slot holds no processor that it could lose.
func (s *Slot) startBlockTimer() {
	if !s.detector.enabled || s.ticket.Held() == 0 {
		return
	}

	s.detector.started = true
	if s.detector.timer == nil {
		s.detector.fired = make(chan struct{}, 1)
		s.detector.timer = time.AfterFunc(blockedAfter, s.markBlocked)
	} else {
		s.detector.timer.Reset(blockedAfter)
	}
}

// stopBlockTimer stops the timer. If the timer has already fired, it waits for markBlocked to finish.
func (s *Slot) stopBlockTimer() {
	if s.detector.started && !s.detector.timer.Stop() {
		<-s.detector.fired
	}
	s.detector.started = false
}

// markBlocked runs on the timer's goroutine, and hands the slot's processor to other work.
func (s *Slot) markBlocked() {
	s.detector.blocked = s.ticket.MarkBlocked(s.request(), maxBlockedPerMember*s.controller.processors.Capacity())
	s.detector.since = time.Now()
	s.detector.fired <- struct{}{}
}
