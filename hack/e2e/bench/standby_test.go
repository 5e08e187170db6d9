package main

import (
	"testing"
	"time"

	"raftsman.dev/hack/e2e/lib/members"
)

func TestLagIsTheAgeOfTheOldestMissingWrite(t *testing.T) {
	var l timeline
	for second, revision := range []int64{5, 7, 6, 9} {
		l.add(revision, time.Unix(int64(second), 0))
	}

	want := map[int64]time.Duration{4: 10 * time.Second, 5: 9 * time.Second, 7: 7 * time.Second, 9: 0}
	for revision, age := range want {
		if got := l.ageAfter(revision, time.Unix(10, 0)); got != age {
			t.Errorf("ageAfter(%d) = %v, want %v", revision, got, age)
		}
	}
}

func TestAcknowledgementsOfAMove(t *testing.T) {
	former, next := &members.Managed{}, &members.Managed{}
	writes := acknowledgements{
		{cluster: former, member: 2, revision: 2, received: time.Unix(1, 0)},
		{cluster: next, member: 0, revision: 3, received: time.Unix(4, 0)},
		{cluster: next, member: 1, revision: 4, received: time.Unix(5, 0)},
		{cluster: next, member: 2, revision: 5, received: time.Unix(6, 0)},
	}

	if got := writes.longestPause(); got != 3*time.Second {
		t.Errorf("longestPause = %v, want 3s", got)
	}
	if got := writes.of(next).servedByAll(); got.Unix() != 6 {
		t.Errorf("servedByAll = second %d, want 6", got.Unix())
	}
	if err := writes.checkOrder(former); err != nil {
		t.Errorf("checkOrder = %v, want nil", err)
	}

	writes = append(writes, acknowledgement{cluster: former, revision: 3})
	if writes.checkOrder(former) == nil {
		t.Error("checkOrder accepts that both clusters have written revision 3")
	}
}
