package plan

import (
	"testing"

	"k8s.io/apimachinery/pkg/api/resource"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// A half-empty volume counts as full, and is grown, if its member needs a larger snapshot to catch up.
func TestVolumeWithoutRoomForASnapshot(t *testing.T) {
	limit := resource.MustParse("10Gi")
	disk := admin.Disk{FreeBytes: 1 << 29, SizeBytes: 1 << 30, LowBytes: 1 << 27}
	if state, size := diskState(&disk, ""), grownSize(&disk, limit); state != api.DiskOK || !size.IsZero() {
		t.Errorf("without a snapshot the disk is %s, and grows to %s", state, size.String())
	}

	disk.UnfitSnapshotBytes = 1 << 30
	if state, size := diskState(&disk, ""), grownSize(&disk, limit); state != api.DiskFull || size.String() != "2Gi" {
		t.Errorf("with a snapshot the disk is %s, and grows to %s", state, size.String())
	}
}

// If two members have full disks, one of them may be restarted, so that a spec change can reach it. However, a member
// with a full disk cannot replace a slow member in the quorum.
func TestFullDisksShareBottleneck(t *testing.T) {
	with := func(cause admin.Cause) Pod {
		return Pod{Report: &admin.Status{State: admin.StateJoined, Unhealthy: &admin.Unhealthy{Cause: cause}}}
	}

	full := with(admin.CauseDiskFull)
	if !sharesBottleneck(full, full) || sharesBottleneck(full, with(admin.CauseLagging)) {
		t.Error("a full disk must share its bottleneck with another full disk, and with nothing else")
	}
}
