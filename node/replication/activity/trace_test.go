package activity

import (
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/raft"
)

// leader simulates the main loop of member a, which is the leader in term 2.
type leader struct {
	*Recorder
	status  raft.BasicStatus
	applied raft.Index
}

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

		l.status.Durable = 10
		l.iterate(ack(2, 9), raft.Message{From: 3, Term: 2, Body: raft.AppendReply{Match: 10, Rejected: true}})
		l.status.Commit = 10
		l.iterate(ack(3, 10))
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
