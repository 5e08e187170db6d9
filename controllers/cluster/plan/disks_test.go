package plan

import (
	"testing"

	"raftsman.dev/api/admin"
)

// If two members have full disks, one of them may be restarted, so that a spec change can reach it. However, a member
// with a full disk cannot replace a slow member in the quorum.
func TestFullDisksShareBottleneck(t *testing.T) {
	with := func(cause admin.Cause) Pod {
		return Pod{Report: &admin.Status{State: admin.StateJoined, Unhealthy: &admin.Unhealthy{Cause: cause}}}
	}

	full := with(admin.CauseDiskFull)
	if !sharesBottleneck(full, full) {
		t.Error("sharesBottleneck(full, full) = false, want true")
	}
	if sharesBottleneck(full, with(admin.CauseLagging)) {
		t.Error("sharesBottleneck(full, lagging) = true, want false")
	}
}
