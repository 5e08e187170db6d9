package activity

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/raft"
)

// A Recorder turns the Raft core's messages and events into a history for the status page. The tests play the part of
// the member's main loop, and compare the recorded events. The member under test is a (ID 1), and its peers are b and
// c.

const tick = 100 * time.Millisecond

var (
	leading   = admin.Status{Role: admin.RoleLeader, Leader: "a"}
	following = admin.Status{Role: admin.RoleFollower, Leader: "b"}
)

// threeVoters returns a membership with the voters a, b and c, whose IDs are 1, 2 and 3.
func threeVoters() raft.Membership {
	return raft.Membership{Members: []raft.Member{
		{ID: 1, Name: "a", Suffrage: raft.SuffrageVoter},
		{ID: 2, Name: "b", Suffrage: raft.SuffrageVoter},
		{ID: 3, Name: "c", Suffrage: raft.SuffrageVoter},
	}}
}

// newFollower returns the recorder of member a, which follows b in term 1.
func newFollower() *Recorder {
	r := NewRecorder(Config{Self: 1, Incarnation: 7, TickInterval: tick})
	r.Event(raft.ConfigChanged{Index: 1, Membership: threeVoters()})
	r.Event(raft.RoleChanged{Role: raft.RoleFollower, Term: 1, Leader: 2})
	return r
}

// receive passes the recorder one message from a peer.
func receive(r *Recorder, from raft.MemberID, term raft.Term, body raft.Body) {
	r.BeginIteration([]raft.Message{{From: from, Term: term, Body: body}})
}

func tickTimes(r *Recorder, n int) {
	for range n {
		r.Tick()
	}
}

// checkEvents compares the events after the two that newFollower produces with want, ignoring times and member lists.
func checkEvents(t *testing.T, r *Recorder, want ...admin.Event) {
	t.Helper()

	var got []admin.Event
	for _, e := range r.Report(following, admin.ActivityOptions{}).Events[2:] {
		e.Time = time.Time{}
		e.Members = nil
		e.Previous = nil
		got = append(got, e)
	}

	if !reflect.DeepEqual(got, want) {
		t.Errorf("events:\n%+v\nwant:\n%+v", got, want)
	}
}

// The recorder lists each step of an election once: the timeout, the campaign, the votes, the win and the step-down.
func TestElectionAfterTimeout(t *testing.T) {
	r := newFollower()

	// The leader b sends its last heartbeat, and is then silent for 12 ticks. Its pre-vote does not count as contact.
	tickTimes(r, 5)
	receive(r, 2, 1, raft.Heartbeat{})

	r.Unreachable(2)
	tickTimes(r, 6)
	receive(r, 2, 2, raft.VoteRequest{Pre: true}) // b has restarted and is no longer the leader
	tickTimes(r, 6)

	// a wins term 2 with c's vote. b's rejection arrives after the election, and is still recorded.
	r.Event(raft.RoleChanged{Role: raft.RolePreCandidate, Term: 1})
	r.Event(raft.RoleChanged{Role: raft.RolePreCandidate, Term: 1}) // a repeated timeout
	receive(r, 3, 2, raft.VoteReply{Pre: true, Granted: true})
	r.Event(raft.RoleChanged{Role: raft.RoleCandidate, Term: 2})
	receive(r, 3, 2, raft.VoteReply{Granted: true})
	r.Event(raft.RoleChanged{Role: raft.RoleLeader, Term: 2, Leader: 1})
	receive(r, 3, 2, raft.VoteReply{Granted: true}) // a duplicate
	receive(r, 2, 2, raft.VoteReply{})
	r.Event(raft.RoleChanged{Role: raft.RoleFollower, Term: 2, Reason: "lost contact with a quorum"})

	checkEvents(t, r,
		admin.Event{
			Kind:         admin.EventTimeout,
			Term:         1,
			Peer:         "b",
			Silence:      12 * tick,
			Disconnected: true,
		},
		admin.Event{Kind: admin.EventCampaign, Term: 2},
		admin.Event{Kind: admin.EventVote, Term: 2, Peer: "c", Granted: true},
		admin.Event{Kind: admin.EventElected, Term: 2},
		admin.Event{Kind: admin.EventVote, Term: 2, Peer: "b"},
		admin.Event{Kind: admin.EventStepDown, Term: 2, Reason: "lost contact with a quorum"},
	)
}

// A follower that becomes a candidate without a pre-vote was handed the leadership. The event names the previous
// leader.
func TestCampaignAfterTransfer(t *testing.T) {
	r := newFollower()
	r.Event(raft.RoleChanged{Role: raft.RoleCandidate, Term: 2})
	checkEvents(t, r, admin.Event{Kind: admin.EventCampaign, Term: 2, Peer: "b"})
}

// The leader b removes itself and then hands over. The event still has b's name, although b is no longer a member.
func TestRemovedLeaderKeepsItsName(t *testing.T) {
	r := newFollower()
	without := raft.Membership{Members: slices.Delete(threeVoters().Members, 1, 2)}
	r.Event(raft.ConfigChanged{Index: 2, Membership: without})
	r.Event(raft.RoleChanged{Role: raft.RoleCandidate, Term: 2})

	checkEvents(t, r,
		admin.Event{Kind: admin.EventMembership, Term: 1, Index: 2},
		admin.Event{Kind: admin.EventCampaign, Term: 2, Peer: "b"},
	)
}

// A follower reports contact only if its leader was heard within contactTicks. Another member's message does not count.
func TestLeaderContact(t *testing.T) {
	r := newFollower()
	hasContact := func() bool { return r.Report(following, admin.ActivityOptions{}).LeaderContact }

	tickTimes(r, contactTicks+1)
	receive(r, 3, 1, raft.Heartbeat{})
	if hasContact() {
		t.Error("LeaderContact = true although the leader is silent, want false")
	}

	receive(r, 2, 1, raft.Append{})
	if !hasContact() {
		t.Error("LeaderContact = false after an append from the leader, want true")
	}
}

// A joining member reads past membership changes from the log. Only changes after it became a voter are recorded.
func TestOldConfigurationsAreNotRecorded(t *testing.T) {
	r := NewRecorder(Config{Self: 4, TickInterval: tick})
	r.Event(raft.RoleChanged{Role: raft.RoleFollower, Term: 1, Leader: 2})

	withSelf := func(suffrage raft.Suffrage) raft.Membership {
		return raft.Membership{Members: append(threeVoters().Members, raft.Member{ID: 4, Suffrage: suffrage})}
	}
	r.Event(raft.ConfigChanged{Index: 1, Membership: threeVoters()})
	r.Event(raft.ConfigChanged{Index: 2, Membership: withSelf(raft.SuffrageLearner)})
	r.Event(raft.ConfigChanged{Index: 3, Membership: withSelf(raft.SuffrageIncoming)})
	r.Event(raft.ConfigChanged{Index: 4, Membership: withSelf(raft.SuffrageVoter)})

	checkEvents(t, r, admin.Event{Kind: admin.EventMembership, Term: 1, Index: 4})
}

// A client passes the cursor from its last report to get only newer events. A cursor has the form
// INCARNATION-EVENTS-SAMPLES, and this member's incarnation is 7.
func TestCursorSelectsNewerEvents(t *testing.T) {
	r := newFollower()
	eventsAfter := func(cursor string) []admin.Event {
		return r.Report(following, admin.ActivityOptions{After: cursor}).Events
	}
	cursor := r.Report(following, admin.ActivityOptions{}).Cursor

	r.Event(raft.RoleChanged{Role: raft.RoleFollower, Term: 2, Leader: 3}) // the third event
	for cursor, want := range map[string]int{
		cursor:    1,
		"6-2-0":   3, // a cursor from another incarnation selects everything
		"garbage": 3, // and so does an invalid cursor
		"7-99-99": 0, // this cursor is ahead of the history
	} {
		if got := eventsAfter(cursor); len(got) != want {
			t.Errorf("after %q: %d events, want %d", cursor, len(got), want)
		}
	}

	// If more events follow the cursor than the history holds, the client gets the newest maxEvents.
	for i := range 3 * maxEvents {
		r.Event(raft.TransferStarted{To: 2, Reason: fmt.Sprint(i)})
	}
	got := eventsAfter(cursor)
	if len(got) != maxEvents {
		t.Fatalf("a full history has %d events, want %d", len(got), maxEvents)
	}
	if want := fmt.Sprint(2 * maxEvents); got[0].Reason != want {
		t.Errorf("the oldest event in a full history is number %s, want %s", got[0].Reason, want)
	}
}

// Samples are taken at full seconds, even though sampling starts 300 ms into a second. Each holds the commit index and
// the increase of the write counters, which is nil if they have not changed.
func TestSamples(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newFollower()
		start := time.Now()
		<-time.After(300 * time.Millisecond)

		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()

		var writes atomic.Uint64
		writes.Store(10)
		go r.Sample(ctx, func() Counters { return Counters{Commit: writes.Load(), Writes: []uint64{writes.Load(), 1}} })

		synctest.Wait()
		writes.Add(5)
		<-time.After(2 * time.Second)

		want := []admin.Sample{
			{Time: start.Add(time.Second), Commit: 15, Writes: []uint64{5, 0}},
			{Time: start.Add(2 * time.Second), Commit: 15},
		}
		equal := func(a, b admin.Sample) bool {
			return a.Time.Equal(b.Time) && a.Commit == b.Commit && slices.Equal(a.Writes, b.Writes)
		}
		if got := r.Report(following, admin.ActivityOptions{}).Samples; !slices.EqualFunc(got, want, equal) {
			t.Errorf("samples %+v, want %+v", got, want)
		}
	})
}
