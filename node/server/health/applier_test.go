package health

import (
	"testing"
	"time"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/runner"
)

// TestSlowApplier: a member that cannot apply is not ready. It is restarted only if that may help.
func TestSlowApplier(t *testing.T) {
	const long = 6 * time.Minute
	for name, c := range map[string]struct {
		applier     runner.ApplierStatus
		ready, live bool
	}{
		"a short turn":          {runner.ApplierStatus{Busy: time.Second, Stalled: time.Second}, true, true},
		"a long deletion":       {runner.ApplierStatus{Busy: long, Stalled: time.Second}, false, true},
		"stuck":                 {runner.ApplierStatus{Busy: long, Stalled: long}, false, false},
		"stuck after a restart": {runner.ApplierStatus{Busy: long, Stalled: long, Replaying: true}, false, true},
	} {
		status := &runner.Status{
			BasicStatus: raft.BasicStatus{Leader: 1, Commit: 8},
			Applied:     7,
			LastTick:    time.Now(),
			Applier:     c.applier,
		}

		reason, err := transientReason(status, true), checkProgress(status)
		if (reason == "") != c.ready || (err == nil) != c.live {
			t.Errorf("%s: not ready because %q, not live because %v", name, reason, err)
		}
	}
}
