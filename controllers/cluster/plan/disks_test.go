package plan

import (
	"testing"

	"k8s.io/apimachinery/pkg/api/resource"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// A half-empty volume is full for a member that needs a larger snapshot to catch up.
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

// A change of the spec must reach one of two full members. But a full member cannot stand in for a slow member.
func TestFullDisksShareBottleneck(t *testing.T) {
	with := func(cause admin.Cause) Pod {
		return Pod{Report: &admin.Status{State: admin.StateJoined, Unhealthy: &admin.Unhealthy{Cause: cause}}}
	}

	full := with(admin.CauseDiskFull)
	if !sharesBottleneck(full, full) || sharesBottleneck(full, with(admin.CauseLagging)) {
		t.Error("a full disk must share its bottleneck with another full disk, and with nothing else")
	}
}
