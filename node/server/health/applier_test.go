package health

import (
	"testing"
	"time"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/runner"
)

// TestSlowApplierFailsLivenessOnlyIfStuck checks that a member with a slow applier is restarted only if a restart may
// help. Busy is how long the applier has worked on its current entry, and Stalled is how long it has not written to the
// store. Replaying means that the entry was already in the log at startup, so a restart has not helped with it.
func TestSlowApplierFailsLivenessOnlyIfStuck(t *testing.T) {
	const long = 6 * time.Minute
	for name, c := range map[string]struct {
		applier runner.ApplierStatus
		live    bool
	}{
		"a short iteration":     {runner.ApplierStatus{Busy: time.Second, Stalled: time.Second}, true},
		"a long deletion":       {runner.ApplierStatus{Busy: long, Stalled: time.Second}, true},
		"stuck":                 {runner.ApplierStatus{Busy: long, Stalled: long}, false},
		"stuck after a restart": {runner.ApplierStatus{Busy: long, Stalled: long, Replaying: true}, true},
	} {
		status := &runner.Status{
			BasicStatus: raft.BasicStatus{Leader: 1, Commit: 8},
			Applied:     7,
			LastTick:    time.Now(),
			Applier:     c.applier,
		}

		if err := checkProgress(status); (err == nil) != c.live {
			t.Errorf("%s: checkProgress = %v, want live = %v", name, err, c.live)
		}
	}
}
