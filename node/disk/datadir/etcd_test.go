package datadir

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/disk/vfs/vfstest"
)

// Raftsman can convert an etcd member's data directory in place. etcd keeps its database in member/snap and its log in
// member/wal. To "lock etcd out" means to put a regular file at member/snap, so that etcd fails to start instead of
// serving outdated data or none. etcd's own directory is then kept as member/etcd-snap. In these tests, Join(7) makes
// the member part of the Raftsman cluster with ID 7.

// withEtcdFiles returns a disk with an etcd member's data directory.
func withEtcdFiles(t *testing.T) *vfstest.Mem {
	disk := vfstest.NewMem()
	createFile(t, disk, "data/member/snap/db")
	createFile(t, disk, "data/member/wal/0.wal")
	return disk
}

func isLockedOut(t *testing.T, disk vfs.FS) bool {
	t.Helper()
	lockedOut, err := dirAt(disk, "data").IsEtcdLockedOut()
	if err != nil {
		t.Fatal(err)
	}
	return lockedOut
}

// A member without etcd's data locks etcd out as soon as it joins a cluster, and that survives a power loss.
func TestJoinLocksEtcdOut(t *testing.T) {
	disk := vfstest.NewMem()
	if err := disk.MkdirAll("data/member/snap"); err != nil { // some Ansible playbooks create it in advance
		t.Fatal(err)
	}
	if err := open(t, disk, "a").Join(7); err != nil {
		t.Fatal(err)
	}

	if !isLockedOut(t, disk.Crash(rand.New(rand.NewPCG(1, 1)))) {
		t.Error("etcd could start empty on the directory of a member, want it locked out")
	}
}

// During a conversion, joining a cluster does not lock etcd out, because the user must still be able to go back to
// etcd.
func TestJoinLeavesEtcdsFilesDuringAConversion(t *testing.T) {
	disk := withEtcdFiles(t)
	if err := open(t, disk, "a").Join(7); err != nil {
		t.Fatal(err)
	}

	got, err := FindEtcd(disk, "data")
	want := EtcdFiles{Snapshots: "data/member/snap", Log: "data/member/wal"}
	if got != want || err != nil {
		t.Errorf("FindEtcd() = %+v, %v, want %+v", got, err, want)
	}
}

// A user who copies a restored etcd directory over a member's directory must not silently get the member's old data.
func TestEtcdsFilesBesideAMemberAreRejected(t *testing.T) {
	disk := vfstest.NewMem()
	if err := open(t, disk, "a").Join(7); err != nil {
		t.Fatal(err)
	}
	if err := disk.Remove("data/member/snap"); err != nil { // rsync replaces the file
		t.Fatal(err)
	}
	createFile(t, disk, "data/member/snap/db")

	_, err := FindEtcd(disk, "data")
	if !errors.Is(err, ErrForeign) || !strings.Contains(err.Error(), "holds both") {
		t.Errorf("FindEtcd: got %v, want ErrForeign that says that the directory holds both", err)
	}
}

// AbandonConversion gives the member a new ID, here 9, and no cluster. DiscardImport then deletes the converted store.
func TestAbandonedConversionLeavesAnEmptyMemberWithANewID(t *testing.T) {
	disk := withEtcdFiles(t)
	d := open(t, disk, "a")
	createFile(t, disk, "data/member/store/current")
	if err := errors.Join(d.Join(7), d.AbandonConversion(9), d.Close(), DiscardImport(disk, "data", "a")); err != nil {
		t.Fatal(err)
	}

	if got := open(t, disk, "a").Identity(); got.Member != 9 || got.Cluster != 0 {
		t.Errorf("identity: got %+v, want member 9 without a cluster", got)
	}
	if _, err := disk.List("data/member/store"); err == nil {
		t.Error("the store still exists, want it deleted")
	}
}

// convert performs all steps of a conversion. Steps that an earlier call has completed have no effect.
func convert(disk vfs.FS) error {
	d, err := Open(disk, "data", "a", 0, seededRandom(3))
	if err != nil {
		return err
	}
	if err := d.Join(7); err != nil {
		return err
	}
	if err := d.LockOutEtcd(); err != nil {
		return err
	}
	return errors.Join(d.FinishConversion(), d.Close())
}

// checkInterruptedConversion checks that an interrupted conversion still finds all of etcd's files, and can be
// completed.
func checkInterruptedConversion(t *testing.T, disk vfs.FS) error {
	files, err := FindEtcd(disk, "data")
	if err != nil {
		return err
	}

	// Unless the conversion had already finished, etcd's files must be complete, and repeating it must succeed.
	if files != (EtcdFiles{}) {
		_, databaseErr := disk.Open(files.Database())
		_, logErr := disk.Open(files.Log + "/0.wal")
		if err := errors.Join(databaseErr, logErr, convert(disk)); err != nil {
			return err
		}
	}

	// The conversion is now over. etcd is locked out, and its files are kept.
	if files, err := FindEtcd(disk, "data"); files != (EtcdFiles{}) || err != nil {
		return errors.Join(fmt.Errorf("FindEtcd after the conversion = %+v, want no files and no error", files), err)
	}
	if !isLockedOut(t, disk) {
		return errors.New("IsEtcdLockedOut after the conversion = false, want true")
	}
	_, databaseErr := disk.Open("data/member/etcd-snap/db")
	_, logErr := disk.Open("data/member/wal/0.wal")
	return errors.Join(databaseErr, logErr)
}

// The test cuts the power after each disk operation of a conversion in turn, until the conversion completes. Each seed
// loses a different subset of the unsynced changes.
func TestConversionSurvivesPowerLoss(t *testing.T) {
	powerLoss := errors.New("simulated power loss")
	for cut := 0; ; cut++ {
		disk := withEtcdFiles(t)
		err := convert(vfstest.NewFaulty(disk, vfstest.Rule{Ops: vfstest.OpChange, After: cut, Err: powerLoss}))
		if err != nil && !errors.Is(err, powerLoss) {
			t.Fatalf("power lost after %d operations: got %v, want no other error", cut, err)
		}

		for seed := range uint64(20) {
			after := disk.Crash(rand.New(rand.NewPCG(seed, uint64(cut))))
			if err := checkInterruptedConversion(t, after); err != nil {
				t.Fatalf("power lost after %d operations, seed %d: %v", cut, seed, err)
			}
		}
		if err == nil {
			return
		}
	}
}
