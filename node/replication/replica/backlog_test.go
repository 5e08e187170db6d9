package replica

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"raftsman.dev/node/outcome"
)

// A member's backlog is the payload of the committed entries that it has not applied yet. Above
// Tuning.MaxApplyBacklogBytes, the member accepts no further entries. The tests run a simulated cluster
// (world_test.go), whose arguments are a seed and the number of members.

const (
	backlogBound = 10_000 // the limit, in bytes
	backlogValue = 1000   // the size of each written value
)

// A follower whose applier hangs keeps only a bounded backlog in memory while the other members continue. It catches up
// once the applier resumes.
func TestSlowFollowerTakesNoMoreEntries(t *testing.T) {
	w := newCluster(t, 31, 3, Tuning{MaxApplyBacklogBytes: backlogBound})
	slow := w.followers()[0]
	slow.applierHangs = true

	// Write ten times the limit. The backlog may overshoot by the entries that were in flight when it became full.
	for i := range 100 {
		p, err := w.leader().put(fmt.Sprint("k", i), strings.Repeat("v", backlogValue))
		slow.must(err)
		slow.must(w.outcome(p).Err)
	}
	if got := slow.replica.applier.backlog(); got <= backlogBound || got > 2*backlogBound {
		t.Errorf("backlog = %d bytes, want more than %d and at most %d", got, backlogBound, 2*backlogBound)
	}

	slow.applierHangs = false
	w.until("the follower has caught up", w.settled)
	w.settleAndCheckEqual()
}

// While the leader's applier hangs and its backlog is full, writes on all members wait, and fail only at their
// deadline.
func TestSlowLeaderDelaysWrites(t *testing.T) {
	w := newCluster(t, 32, 3, Tuning{MaxApplyBacklogBytes: backlogBound})
	leader, follower := w.leader(), w.followers()[0]
	leader.applierHangs = true

	// Fill the leader's backlog.
	for leader.replica.applier.backlog() <= backlogBound {
		p, err := follower.put("k", strings.Repeat("v", backlogValue))
		follower.must(err)
		follower.must(w.outcome(p).Err)
	}
	last := leader.replica.BasicStatus().Last

	// A write that waits until its deadline fails.
	late, err := leader.put("late", "v")
	leader.must(err)
	if o := w.outcome(late); !errors.Is(o.Err, outcome.ErrBusy) {
		t.Errorf("outcome of a write that the leader never accepted = %+v, want %v", o, outcome.ErrBusy)
	}

	// Writes that are still waiting when the applier resumes succeed.
	own, err := leader.put("own", "v")
	leader.must(err)
	forwarded, err := follower.put("forwarded", "v")
	follower.must(err)

	began := leader.replica.Now()
	w.until("ten ticks", func() bool { return leader.replica.Now() > began+10 })
	if now := leader.replica.BasicStatus().Last; now != last {
		t.Errorf("last log index = %d while the backlog is full, want it to stay %d", now, last)
	}

	leader.applierHangs = false
	leader.must(w.outcome(own).Err)
	follower.must(w.outcome(forwarded).Err)
	if got, _ := leader.value("late"); got != "" {
		t.Errorf("value of the rejected write = %q, want none", got)
	}
}
