package health

import (
	"strings"
	"testing"
	"time"

	"github.com/go-logr/logr/funcr"

	"raftsman.dev/node/raft"
)

// The log advises only what can help. A larger volume does not lift a quota, and a quota never fills a disk.
func TestAdviceForRejectedWritesFitsTheCause(t *testing.T) {
	low, out := raft.Space{Low: true}, raft.Space{Low: true, Out: true}
	for _, c := range []struct {
		name                   string
		space                  raft.Space
		quotaReached           bool
		wantQuota, wantVolumes bool
	}{
		{name: "this member's quota", space: low, quotaReached: true, wantQuota: true},
		{name: "a low disk or another member's quota", space: low, wantQuota: true, wantVolumes: true},
		{name: "full disks", space: out, wantVolumes: true},
		{name: "full disks at the quota", space: out, quotaReached: true, wantVolumes: true},
	} {
		var logged string
		log := funcr.New(func(_, line string) { logged += line }, funcr.Options{})
		o := follower(0)
		o.status.Space = c.space
		o.quotaReached = c.quotaReached
		newFaultLog(log, time.Second).update(o, &Verdict{})

		quota := strings.Contains(logged, "raise --quota-backend-bytes")
		volumes := strings.Contains(logged, "enlarge the volumes")
		if quota != c.wantQuota || volumes != c.wantVolumes {
			t.Errorf("%s: logged %s, want advice on the quota: %t, on the volumes: %t",
				c.name, logged, c.wantQuota, c.wantVolumes)
		}
	}
}
