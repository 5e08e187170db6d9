package plan

import (
	"testing"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// A half-empty volume counts as full if its member needs a larger snapshot to catch up.
func TestVolumeWithoutRoomForASnapshotIsFull(t *testing.T) {
	// The disk has 1Gi, of which half is free. It would count as low below 128Mi.
	disk := admin.Disk{FreeBytes: 1 << 29, SizeBytes: 1 << 30, LowBytes: 1 << 27}
	if got := diskState(&disk, ""); got != api.DiskOK {
		t.Errorf("without a snapshot: diskState = %s, want %s", got, api.DiskOK)
	}

	disk.UnfitSnapshotBytes = 1 << 30
	if got := diskState(&disk, ""); got != api.DiskFull {
		t.Errorf("with a snapshot: diskState = %s, want %s", got, api.DiskFull)
	}
}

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
