package standby

import (
	"errors"
	"testing"
	"time"

	"raftsman.dev/node/store/kv"
)

func TestReplayCountsTowardsThePause(t *testing.T) {
	for _, c := range []struct {
		name         string
		problem      error
		worked, want time.Duration
	}{
		{"idle", nil, 0, followInterval},
		{"short replay", nil, time.Second, followInterval - time.Second},
		{"long replay", nil, time.Minute, 0},
		{"slow failure", errors.New("timeout"), time.Minute, followInterval},
	} {
		l := &leader{problem: c.problem}
		if got := l.pause(kv.Standby{}, c.worked); got != c.want {
			t.Errorf("%s: pause = %v, want %v", c.name, got, c.want)
		}
	}
}
