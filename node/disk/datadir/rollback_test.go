package datadir

import (
	"errors"
	"math/rand/v2"
	"strings"
	"testing"

	"raftsman.dev/node/disk/vfs/vfstest"
)

// A volume is "rolled back" if it was restored from an older copy, so that its member has forgotten votes and
// acknowledgements. MarkRolledBack records that in a marker file, and the member must never start on it again.

// A directory that was marked as rolled back is rejected with the recorded reason, even after a power loss.
func TestRolledBackDirectoryIsRejected(t *testing.T) {
	disk := vfstest.NewMem()
	d := open(t, disk, "a")
	reason := "member b has seen incarnation 9, and this is incarnation 4"

	// The padding makes the reason too long. It must be truncated, not rejected.
	err := errors.Join(d.Join(7), d.MarkRolledBack(reason+strings.Repeat(".", maxReasonBytes)), d.Close())
	if err != nil {
		t.Fatal(err)
	}

	for seed := range uint64(20) {
		after := disk.Crash(rand.New(rand.NewPCG(seed, 1)))

		// The first Open must not clear the marker.
		for range 2 {
			_, err := Open(after, "data", "a", 0, seededRandom(1))
			if !errors.Is(err, ErrCorrupt) || !strings.Contains(err.Error(), reason) {
				t.Fatalf("Open after a power loss, seed %d: got %v, want ErrCorrupt with %q", seed, err, reason)
			}
		}
	}

	// Deleting the identity does not make the directory look new.
	if err := disk.Remove("data/member/identity"); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(disk, "data", "a", 0, seededRandom(1)); !errors.Is(err, ErrCorrupt) {
		t.Fatalf("Open with a rollback marker and no identity: error = %v, want ErrCorrupt", err)
	}
}

// An empty marker file also prevents a start.
func TestEmptyRollbackMarkerPreventsStart(t *testing.T) {
	disk := vfstest.NewMem()
	d := open(t, disk, "a")
	if err := errors.Join(d.MarkRolledBack(""), d.Close()); err != nil {
		t.Fatal(err)
	}
	_, err := Open(disk, "data", "a", 0, seededRandom(1))
	if !errors.Is(err, ErrCorrupt) || !strings.Contains(err.Error(), "older state") {
		t.Fatalf("got %v, want ErrCorrupt that mentions an older state", err)
	}
}

// Once the cluster has removed the member, the rollback marker is moved aside with the data, and the member starts with
// a new identity.
func TestRemovalClearsRollbackMarker(t *testing.T) {
	disk := vfstest.NewMem()
	d := open(t, disk, "a")
	first := d.Identity()
	if err := errors.Join(d.Join(7), d.MarkRolledBack("older"), d.MarkRemoved(), d.Close()); err != nil {
		t.Fatal(err)
	}

	// The first Open moves the data aside, and the second Open shows that no marker is left.
	for range 2 {
		again, err := Open(disk, "data", "a", 0, seededRandom(5))
		if err != nil {
			t.Fatal(err)
		}
		if got := again.Identity(); got.Member == first.Member || got.Cluster != 0 {
			t.Fatalf("identity after the removal: got %+v, want a new member ID and no cluster", got)
		}
		if err := again.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// Another member's volume is rejected and left unchanged. The error matches both ErrForeign and ErrCorrupt.
func TestAnotherMembersVolumeIsRejected(t *testing.T) {
	disk := vfstest.NewMem()
	if err := open(t, disk, "b").Close(); err != nil {
		t.Fatal(err)
	}
	_, err := Open(disk, "data", "a", 0, seededRandom(1))
	if !errors.Is(err, ErrForeign) || !errors.Is(err, ErrCorrupt) || !strings.Contains(err.Error(), `"b"`) {
		t.Fatalf("Open with another name: got %v, want ErrForeign and ErrCorrupt that name b", err)
	}
	if got := open(t, disk, "b").Identity(); got.Incarnation != 2 || got.Name != "b" {
		t.Fatalf("identity after the refused Open: got %+v, want incarnation 2 and the name b", got)
	}
}
