package clusterstatus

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

func TestDataSizeIsRoundedUp(t *testing.T) {
	for bytes, want := range map[int64]string{1: "64Mi", 64 << 20: "64Mi", 120e6: "128Mi", 100 << 30: "100Gi"} {
		if got := dataSize(bytes).String(); got != want {
			t.Errorf("dataSize(%d) = %s, want %s", bytes, got, want)
		}
	}
}
