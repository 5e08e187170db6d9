package datadir

import (
	"errors"
	"strings"
	"testing"

	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/disk/vfs/vfstest"
)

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
		t.Fatalf("a new store is marked as damaged: %q, %v", reason, err)
	}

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

	reason, err := d.StoreDamage()
	there, listed := d.HasQuarantinedStore()
	if reason != "" || !there || err != nil || listed != nil || quarantinedContent(t, disk) != "old" {
		t.Fatalf("after SetStoreAside: mark %q, aside %v, %v, %v", reason, there, err, listed)
	}

	writeStore(t, disk, d, "half rebuilt")
	if err := d.QuarantineStore(); err != nil || quarantinedContent(t, disk) != "old" {
		t.Fatalf("after the second SetStoreAside: %v, the store aside holds %q", err, quarantinedContent(t, disk))
	}
	if _, err := disk.List(d.Store()); err == nil {
		t.Fatal("the partly rebuilt store still exists")
	}
	if err := d.QuarantineStore(); err != nil {
		t.Fatalf("QuarantineStore fails without a store: %v", err)
	}

	if err := d.DeleteQuarantinedStore(); err != nil {
		t.Fatal(err)
	}
	if there, err := d.HasQuarantinedStore(); there || err != nil {
		t.Fatalf("after DropStoreAside the store still exists: %v, %v", there, err)
	}
}

// After a power loss at any operation, the damaged store is either still marked as damaged or already in quarantine.
func TestStoreQuarantineSurvivesPowerLoss(t *testing.T) {
	for after := range 12 {
		disk, d := dirWithStore(t, "old")
		if err := d.MarkStoreDamaged("block 3"); err != nil {
			t.Fatal(err)
		}

		faulty := vfstest.NewFaulty(disk)
		faulty.Set(vfstest.Rule{Ops: vfstest.OpChange, After: after, Err: errors.New("simulated power loss")})
		d.fs = faulty
		_ = d.QuarantineStore()
		d.fs = disk
		reason, err := d.StoreDamage()
		there, listed := d.HasQuarantinedStore()
		if err != nil || listed != nil || (reason == "" && !there) {
			t.Fatalf("after %d operations: mark %q, aside %v, %v, %v", after, reason, there, err, listed)
		}

		if err := d.QuarantineStore(); err != nil || quarantinedContent(t, disk) != "old" {
			t.Fatalf("second QuarantineStore after %d operations: got %v, want the old store in quarantine", after, err)
		}
	}
}
