package datadir

import (
	"errors"
	"math/rand/v2"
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

// The power fails at each disk operation of QuarantineStore in turn, and finally after the call has returned.
func TestStoreQuarantineSurvivesPowerLoss(t *testing.T) {
	const maxOperations = 20
	const crashesPerOperation = 20 // each crash loses a different part of what was not synced

	for operations := range maxOperations {
		disk, d := dirWithStore(t, "old")
		if err := d.MarkStoreDamaged("block 3"); err != nil {
			t.Fatal(err)
		}

		d.fs = vfstest.NewFaulty(disk, vfstest.Rule{
			Ops:   vfstest.OpChange,
			After: operations,
			Err:   errors.New("simulated power loss"),
		})
		err := d.QuarantineStore()

		for seed := range uint64(crashesPerOperation) {
			crashed := disk.Crash(rand.New(rand.NewPCG(seed, seed)))
			checkQuarantineIsCompleted(t, crashed, operations)
		}
		if err == nil {
			return
		}
	}
	t.Fatalf("QuarantineStore needs more than %d disk operations", maxOperations)
}

// checkQuarantineIsCompleted restarts a member on a crashed disk. The damaged store must still be marked as damaged, or
// already be in quarantine, because the member would otherwise use it again. A second call must complete the work.
func checkQuarantineIsCompleted(t *testing.T, disk *vfstest.Mem, operations int) {
	t.Helper()
	d := open(t, disk, "m0")

	reason, damageErr := d.StoreDamage()
	quarantined, listErr := d.HasQuarantinedStore()
	if err := errors.Join(damageErr, listErr); err != nil {
		t.Fatal(err)
	}
	if reason == "" && !quarantined {
		t.Fatalf("after %d operations the store is neither marked nor quarantined, want at least one", operations)
	}

	if err := d.QuarantineStore(); err != nil {
		t.Fatalf("second QuarantineStore after %d operations: error = %v, want nil", operations, err)
	}
	if got := quarantinedContent(t, disk); got != "old" {
		t.Fatalf("quarantined store after %d operations = %q, want \"old\"", operations, got)
	}
}
