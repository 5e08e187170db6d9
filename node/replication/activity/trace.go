package activity

import (
	"slices"
	"sync/atomic"
	"time"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/raft"
)

const (
	// requestLifetime is how long a trace request waits for an entry to trace.
	requestLifetime = 3 * time.Second
	// tracePause is the minimum time between the starts of two traces.
	tracePause = 500 * time.Millisecond
	// stragglerTimeout ends the trace of an entry that was applied, but that some member has not acknowledged.
	// traceTimeout ends the trace of an entry that was not applied.
	stragglerTimeout = 250 * time.Millisecond
	traceTimeout     = time.Second
)

// tracer traces one log entry at a time on the leader. It records when the entry became durable on each member, and
// when it was committed and applied. Each of these steps is stored as the time since the proposal, where 0 means that
// it has not happened yet.
//
// The member's main loop calls beginIteration before it passes messages to the Raft core, and endIteration afterwards.
// Everything that happens in one iteration is timestamped with the start of that iteration.
type tracer struct {
	self         raft.MemberID
	tickInterval time.Duration

	requestTicks atomic.Int64 // ticks until the request expires; not positive without a request
	pauseTicks   int64        // ticks until the next trace may start
	finished     atomic.Pointer[admin.Trace]

	last           raft.Index // the last log index before this iteration
	iterationBegan time.Time  // zero unless this iteration may start or continue a trace

	// current is the trace in progress, or nil. current.Copies has one element for each member's copy of the entry.
	current *admin.Trace
	members []raft.MemberID // the member for each element of current.Copies
}

// request asks for a trace of the next entry. Any goroutine may call it.
func (t *tracer) request() { t.requestTicks.Store(t.ticks(requestLifetime)) }

// ticks returns a duration in ticks, rounded up.
func (t *tracer) ticks(d time.Duration) int64 {
	return int64((d + t.tickInterval - 1) / t.tickInterval)
}

func (t *tracer) tick() {
	t.requestTicks.Add(-1)
	t.pauseTicks--
}

func (t *tracer) beginIteration(messages []raft.Message) {
	t.iterationBegan = time.Time{}

	switch {
	case t.current != nil:
		t.iterationBegan = time.Now()
		t.noteAcknowledgements(messages)
	case t.requestTicks.Load() > 0 && t.pauseTicks <= 0:
		t.iterationBegan = time.Now()
	}
}

func (t *tracer) noteAcknowledgements(messages []raft.Message) {
	for i := range messages {
		m := &messages[i]
		reply, ok := m.Body.(raft.AppendReply)
		accepted := ok && !reply.Rejected && uint64(m.Term) == t.current.Term

		if accepted && uint64(reply.Match) >= t.current.Index {
			t.noteDurable(m.From)
		}
	}
}

func (t *tracer) endIteration(status *raft.BasicStatus, applied raft.Index, membership raft.Membership) {
	// A zero iterationBegan means that no trace is running or due.
	switch {
	case t.iterationBegan.IsZero():
	case t.current != nil:
		t.advance(status, applied)
	case status.Role == raft.RoleLeader && status.Last > t.last:
		t.begin(status.Term, membership)
	}
	t.last = status.Last
}

// begin starts tracing the first entry that was appended in this iteration.
func (t *tracer) begin(term raft.Term, membership raft.Membership) {
	t.requestTicks.Store(0)
	t.pauseTicks = t.ticks(tracePause)

	t.current = &admin.Trace{Index: uint64(t.last + 1), Term: uint64(term), Proposed: t.iterationBegan}
	t.members = nil
	for _, m := range membership.Members {
		t.members = append(t.members, m.ID)
		t.current.Copies = append(t.current.Copies, admin.Copy{
			Name:     m.Name,
			Suffrage: admin.Suffrage(m.Suffrage.String()),
		})
	}
}

// advance records the entry's progress in this iteration, and finishes the trace after the last step.
func (t *tracer) advance(status *raft.BasicStatus, applied raft.Index) {
	// In a later term, another entry may have the same index.
	if uint64(status.Term) != t.current.Term {
		t.finish()
		return
	}

	index := raft.Index(t.current.Index)
	if status.Durable >= index {
		t.noteDurable(t.self)
	}
	if status.Commit >= index {
		t.note(&t.current.Committed)
	}
	if applied >= index {
		t.note(&t.current.Applied)
	}

	if t.isComplete() {
		t.finish()
	}
}

func (t *tracer) isComplete() bool {
	age := t.iterationBegan.Sub(t.current.Proposed)
	if t.current.Applied == 0 {
		return age >= traceTimeout
	}

	isMissing := func(c admin.Copy) bool { return c.Durable == 0 }
	return age >= stragglerTimeout || !slices.ContainsFunc(t.current.Copies, isMissing)
}

func (t *tracer) noteDurable(member raft.MemberID) {
	if i := slices.Index(t.members, member); i >= 0 {
		t.note(&t.current.Copies[i].Durable)
	}
}

// note records the time of a step, unless the step was already recorded in an earlier iteration. It records at least a
// nanosecond, because 0 means that the step has not happened.
func (t *tracer) note(step *time.Duration) {
	if *step == 0 {
		*step = max(t.iterationBegan.Sub(t.current.Proposed), time.Nanosecond)
	}
}

func (t *tracer) finish() {
	t.finished.Store(t.current)
	t.current = nil
}
