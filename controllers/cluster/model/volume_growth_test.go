package model

import (
	"testing"

	"k8s.io/apimachinery/pkg/api/resource"

	"raftsman.dev/api/admin"
)

// A half-empty volume is grown if its member needs a larger snapshot to catch up.
func TestVolumeWithoutRoomForASnapshotGrows(t *testing.T) {
	limit := resource.MustParse("10Gi")

	// The disk has 1Gi, of which half is free. It would count as low below 128Mi.
	disk := admin.Disk{FreeBytes: 1 << 29, SizeBytes: 1 << 30, LowBytes: 1 << 27}
	if got := grownSize(&disk, limit); !got.IsZero() {
		t.Errorf("without a snapshot: grownSize = %s, want 0", &got)
	}

	// The member needs a snapshot of 1Gi. A volume grows by half, rounded up to whole GiB, which gives 2Gi.
	disk.UnfitSnapshotBytes = 1 << 30
	if got := grownSize(&disk, limit); got.String() != "2Gi" {
		t.Errorf("with a snapshot: grownSize = %s, want 2Gi", &got)
	}
}
