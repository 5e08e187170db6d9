package activity

import (
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/raft"
)

// On request, a leader traces its next log entry. It records how long the entry takes to become durable on each member,
// to be committed, and to be applied. The tests run in virtual time, and each iteration of the main loop takes 1 ms.

// leader simulates the main loop of member a, which is the leader in term 2.
type leader struct {
	*Recorder
	status  raft.BasicStatus
	applied raft.Index
}

// newLeader returns the leader of the voters a, b and c (IDs 1 to 3). Its log ends at index 9.
func newLeader() *leader {
	l := &leader{Recorder: newFollower(), status: raft.BasicStatus{Role: raft.RoleLeader, Term: 2, Last: 9}}
	l.EndIteration(&l.status, 0)
	return l
}

// iterate lets a millisecond pass, and then runs one iteration with the given messages.
func (l *leader) iterate(messages ...raft.Message) {
	<-time.After(time.Millisecond)
	l.BeginIteration(messages)
	l.EndIteration(&l.status, l.applied)
}

func (l *leader) propose() {
	l.status.Last++
	l.iterate()
}

func (l *leader) commitAndApply() {
	l.status.Durable = l.status.Last
	l.status.Commit = l.status.Last
	l.applied = l.status.Last
	l.iterate(ack(2, l.status.Last), ack(3, l.status.Last))
}

func (l *leader) requestTrace()       { l.Report(leading, admin.ActivityOptions{Trace: true}) }
func (l *leader) trace() *admin.Trace { return l.Report(leading, admin.ActivityOptions{}).Trace }

func ack(from raft.MemberID, match raft.Index) raft.Message {
	return raft.Message{From: from, Term: 2, Body: raft.AppendReply{Match: match}}
}

func TestTraceRecordsEachStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLeader()
		l.requestTrace()
		l.propose()
		proposed := time.Now()

		// After 1 ms, entry 10 is durable on a. An ack for an earlier entry and a rejection do not count.
		l.status.Durable = 10
		l.iterate(ack(2, 9), raft.Message{From: 3, Term: 2, Body: raft.AppendReply{Match: 10, Rejected: true}})

		// After 2 ms, c acknowledges the entry, which commits it.
		l.status.Commit = 10
		l.iterate(ack(3, 10))

		// After 3 ms it is applied, and c's second ack changes nothing. After 4 ms, b's ack for a later entry covers
		// it.
		l.applied = 10
		l.iterate(ack(3, 11))
		l.iterate(ack(2, 12))

		want := &admin.Trace{
			Index:    10,
			Term:     2,
			Proposed: proposed,
			Copies: []admin.Copy{
				{Name: "a", Suffrage: admin.SuffrageVoter, Durable: time.Millisecond},
				{Name: "b", Suffrage: admin.SuffrageVoter, Durable: 4 * time.Millisecond},
				{Name: "c", Suffrage: admin.SuffrageVoter, Durable: 2 * time.Millisecond},
			},
			Committed: 2 * time.Millisecond,
			Applied:   3 * time.Millisecond,
		}
		if got := l.trace(); !reflect.DeepEqual(got, want) {
			t.Errorf("trace %+v, want %+v", got, want)
		}
	})
}

// A trace also ends if its entry is never committed, and then has neither a commit time nor an apply time.
func TestTraceOfAnEntryThatIsNotCommitted(t *testing.T) {
	endings := map[string]func(*leader){
		"no quorum": func(l *leader) {
			<-time.After(traceTimeout)
			l.iterate()
		},
		"another leader commits the same index": func(l *leader) {
			l.status.Role = raft.RoleFollower
			l.status.Term++
			l.commitAndApply()
		},
	}

	for name, end := range endings {
		synctest.Test(t, func(t *testing.T) {
			l := newLeader()
			l.requestTrace()
			l.propose()
			end(l)

			if got := l.trace(); got == nil || got.Committed != 0 || got.Applied != 0 {
				t.Errorf("%s: trace %+v, want one without a commit", name, got)
			}
		})
	}
}

// An entry is traced only within requestLifetime after a request, and no sooner than tracePause after the last trace.
func TestTracesNeedARequestAndAPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLeader()
		isNextTraced := func() bool {
			l.propose()
			l.commitAndApply()
			return l.trace() != nil && l.trace().Index == uint64(l.status.Last)
		}

		if isNextTraced() {
			t.Error("an entry was traced without a request")
		}

		l.requestTrace()
		tickTimes(l.Recorder, int(requestLifetime/tick))
		if isNextTraced() {
			t.Error("an entry was traced after the request had expired")
		}

		l.requestTrace()
		if !isNextTraced() {
			t.Error("no entry was traced after a request, want a trace")
		}

		l.requestTrace()
		if isNextTraced() {
			t.Error("an entry was traced before tracePause had passed")
		}

		tickTimes(l.Recorder, int(tracePause/tick))
		if !isNextTraced() {
			t.Error("no entry was traced after tracePause, want a trace")
		}
	})
}

// Unless a trace is requested, an iteration neither allocates nor reads the clock.
func TestIterationWithoutTraceIsFree(t *testing.T) {
	l := newLeader()
	messages := []raft.Message{ack(2, 9), ack(3, 9)}

	allocations := testing.AllocsPerRun(100, func() {
		l.status.Last++
		l.BeginIteration(messages)
		l.EndIteration(&l.status, 0)
	})
	if allocations != 0 {
		t.Errorf("an iteration allocates %v times, want 0", allocations)
	}
	if began := l.tracer.iterationBegan; !began.IsZero() {
		t.Errorf("iterationBegan = %v, want zero: an iteration must not read the clock", began)
	}
}
