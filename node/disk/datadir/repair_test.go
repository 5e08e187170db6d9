package datadir

import (
	"errors"
	"strings"
	"testing"

	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/disk/vfs/vfstest"
)

// A store that is found to be damaged is first marked with a file that holds the reason. The next start "quarantines"
// the store, which means moving it aside until a new store has been rebuilt. In these tests a store is a directory with
// one file, whose content identifies the store.

// dirWithStore creates a data directory whose store has one file with the given content.
func dirWithStore(t *testing.T, content string) (*vfstest.Mem, *Dir) {
	t.Helper()
	disk := vfstest.NewMem()
	d, err := Open(disk, "data", "m0", 0, func() uint64 { return 7 })
	if err != nil {
		t.Fatal(err)
	}
	writeStore(t, disk, d, content)
	return disk, d
}

func writeStore(t *testing.T, disk *vfstest.Mem, d *Dir, content string) {
	t.Helper()
	err := errors.Join(disk.MkdirAll(d.Store()), disk.SyncDir("data"),
		vfs.WriteFile(disk, d.Store(), "file", []byte(content)))
	if err != nil {
		t.Fatal(err)
	}
}

func quarantinedContent(t *testing.T, disk vfs.FS) string {
	t.Helper()
	b, err := vfs.ReadFile(disk, "data/member/"+quarantinedStore+"/file", 100)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// The damage marker survives a restart. The damaged store stays in quarantine until it is deleted, even if the store
// that replaces it is damaged too.
func TestDamagedStoreIsQuarantined(t *testing.T) {
	disk, d := dirWithStore(t, "old")
	if reason, err := d.StoreDamage(); reason != "" || err != nil {
		t.Fatalf("StoreDamage of a new store = %q, %v; want no reason and no error", reason, err)
	}

	// Mark the store three times. An overlong reason is accepted, and the last reason survives the restart.
	long := strings.Repeat("x", 2*maxReasonBytes)
	if err := errors.Join(d.MarkStoreDamaged("block 3"), d.MarkStoreDamaged(long), d.MarkStoreDamaged("block 4"),
		d.Close()); err != nil {
		t.Fatal(err)
	}

	d, err := Open(disk, "data", "m0", 0, nil)
	if err != nil {
		t.Fatal(err)
	}
	if reason, err := d.StoreDamage(); reason != "block 4" || err != nil {
		t.Fatalf("reason of the damage: got %q and %v, want block 4", reason, err)
	}
	if err := d.QuarantineStore(); err != nil {
		t.Fatal(err)
	}

	// The quarantine has removed the marker and kept the store's content.
	if reason, err := d.StoreDamage(); reason != "" || err != nil {
		t.Fatalf("StoreDamage after QuarantineStore = %q, %v; want no reason and no error", reason, err)
	}
	if exists, err := d.HasQuarantinedStore(); !exists || err != nil {
		t.Fatalf("HasQuarantinedStore = %t, %v; want true and no error", exists, err)
	}
	if got := quarantinedContent(t, disk); got != "old" {
		t.Fatalf("quarantined store = %q, want \"old\"", got)
	}

	// The replacement is damaged too. It is deleted, and the first store stays in quarantine.
	writeStore(t, disk, d, "half rebuilt")
	if err := d.QuarantineStore(); err != nil {
		t.Fatal(err)
	}
	if got := quarantinedContent(t, disk); got != "old" {
		t.Fatalf("quarantined store after the second QuarantineStore = %q, want \"old\"", got)
	}
	if _, err := disk.List(d.Store()); err == nil {
		t.Fatal("the partly rebuilt store still exists, want it deleted")
	}

	// Without a store, there is nothing to do.
	if err := d.QuarantineStore(); err != nil {
		t.Fatalf("QuarantineStore without a store: error = %v, want nil", err)
	}

	if err := d.DeleteQuarantinedStore(); err != nil {
		t.Fatal(err)
	}
	if there, err := d.HasQuarantinedStore(); there || err != nil {
		t.Fatalf("HasQuarantinedStore after DeleteQuarantinedStore = %t, %v; want false and no error", there, err)
	}
}

// Whichever disk operation of QuarantineStore fails, the damaged store is either still marked as damaged or already in
// quarantine, and a second call completes the work. The number 12 exceeds the number of operations in a call.
func TestInterruptedStoreQuarantineIsCompleted(t *testing.T) {
	for after := range 12 {
		disk, d := dirWithStore(t, "old")
		if err := d.MarkStoreDamaged("block 3"); err != nil {
			t.Fatal(err)
		}

		faulty := vfstest.NewFaulty(disk)
		faulty.Set(vfstest.Rule{Ops: vfstest.OpChange, After: after, Err: errors.New("simulated disk failure")})
		d.fs = faulty
		_ = d.QuarantineStore()
		d.fs = disk

		reason, damageErr := d.StoreDamage()
		quarantined, listErr := d.HasQuarantinedStore()
		if err := errors.Join(damageErr, listErr); err != nil {
			t.Fatal(err)
		}
		if reason == "" && !quarantined {
			t.Fatalf("after %d operations the store is neither marked nor quarantined, want at least one", after)
		}

		if err := d.QuarantineStore(); err != nil || quarantinedContent(t, disk) != "old" {
			t.Fatalf("second QuarantineStore after %d operations: got %v, want the old store in quarantine", after, err)
		}
	}
}
