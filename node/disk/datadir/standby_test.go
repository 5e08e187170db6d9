package datadir

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/disk/vfs/vfstest"
	"raftsman.dev/node/raft"
)

// An in-place restore does not overwrite a member's data. It writes a "standby", which is a second data directory
// inside the member's own, and which is named after the cluster that it replaces. Once the operator declares that
// cluster "abandoned", ActivateStandby swaps the two. The old data then becomes a standby, so that abandoning the
// restored cluster undoes the restore.

// withStandby returns a disk with a member of cluster 1, and a standby that belongs to cluster 2 and replaces cluster
// 1. Each log directory holds one file that is named after its cluster.
func withStandby(t *testing.T) *vfstest.Mem {
	t.Helper()
	disk := vfstest.NewMem()
	for i, path := range []string{"data", "data/" + admin.StandbyName(raft.ClusterID(1).String(), "a")} {
		d, err := Open(disk, path, "a", 0, Random64)
		if err != nil {
			t.Fatal(err)
		}

		err = errors.Join(d.Join(raft.ClusterID(i+1)), disk.MkdirAll(d.Log()), disk.SyncDir(d.path),
			vfs.WriteFile(disk, d.Log(), fmt.Sprint(i+1), nil), d.Close())
		if err != nil {
			t.Fatal(err)
		}
	}
	return disk
}

// checkStart swaps in a standby if the abandoned clusters call for it, and opens the directory. It returns an error
// unless the directory then has the identity and the log of cluster want.
func checkStart(disk vfs.FS, abandoned []raft.ClusterID, want raft.ClusterID) error {
	if _, err := ActivateStandby(disk, "data", abandoned); err != nil {
		return err
	}
	d, err := Open(disk, "data", "a", 0, Random64)
	if err != nil {
		return err
	}

	log, err := disk.List(d.Log())
	if got := d.Identity().Cluster; got != want || !slices.Equal(log, []string{fmt.Sprint(int(want))}) {
		err = errors.Join(err, fmt.Errorf("found cluster %v with the log %v, want cluster %v", got, log, want))
	}
	return errors.Join(err, d.Close())
}

// After a power loss at any operation of the swap, the member can start with either cluster, and can then switch to the
// other one.
func TestStandbySurvivesPowerLoss(t *testing.T) {
	powerLoss := errors.New("simulated power loss")
	for cut := 0; ; cut++ {
		disk := withStandby(t)
		failingDisk := vfstest.NewFaulty(disk, vfstest.Rule{Ops: vfstest.OpChange, After: cut, Err: powerLoss})
		_, err := ActivateStandby(failingDisk, "data", []raft.ClusterID{1})
		if err != nil && !errors.Is(err, powerLoss) {
			t.Fatalf("ActivateStandby with power lost after %d operations: got %v, want no other error", cut, err)
		}

		for seed := range uint64(20) {
			after := disk.Crash(rand.New(rand.NewPCG(seed, uint64(cut))))

			// Even seeds return to cluster 1 first, and odd seeds complete the swap to cluster 2 first.
			first, second := raft.ClusterID(1+seed%2), raft.ClusterID(2-seed%2)
			firstErr := checkStart(after, []raft.ClusterID{second}, first)
			secondErr := checkStart(after, []raft.ClusterID{first}, second)
			if err := errors.Join(firstErr, secondErr); err != nil {
				t.Fatalf("start after a power loss at operation %d, seed %d: %v", cut, seed, err)
			}
		}

		if err == nil {
			if cut < 10 {
				t.Fatalf("the swap has only %d operations, want at least 10", cut)
			}
			return
		}
	}
}

// A standby is activated only once the current cluster is abandoned. Deleting the standbys leaves other files alone.
func TestStandbyWaitsUntilClusterIsAbandoned(t *testing.T) {
	disk := withStandby(t)
	createFile(t, disk, "data/notes/mine")
	if err := checkStart(disk, nil, 1); err != nil {
		t.Fatalf("start while no cluster is abandoned: %v", err)
	}
	if err := checkStart(disk, []raft.ClusterID{1}, 2); err != nil {
		t.Fatalf("start after cluster 1 is abandoned: %v", err)
	}

	if err := open(t, disk, "a").DeleteStandbys(); err != nil {
		t.Fatal(err)
	}
	if left, _ := standbys(disk, "data"); len(left) > 0 {
		t.Errorf("standbys after DeleteStandbys = %v, want none", left)
	}
	if notes, _ := disk.List(filepath.Join("data", "notes")); len(notes) != 1 {
		t.Errorf("the user's files after DeleteStandbys = %v, want the one file kept", notes)
	}
}

// Even if the member's own data is gone, a standby is not activated until the cluster that it replaces is abandoned,
// because other volumes may still hold that cluster.
func TestStandbyNeedsAbandonedCluster(t *testing.T) {
	disk := withStandby(t)
	if err := errors.Join(disk.RemoveAll("data/member/identity"), disk.RemoveAll("data/member/log")); err != nil {
		t.Fatal(err)
	}

	// Abandoning only the unrelated cluster 7 has no effect. Abandoning cluster 1 too activates the standby.
	if activated, err := ActivateStandby(disk, "data", []raft.ClusterID{7}); activated || err != nil {
		t.Errorf("ActivateStandby: got %v and %v, want false and no error", activated, err)
	}
	if err := checkStart(disk, []raft.ClusterID{7, 1}, 2); err != nil {
		t.Error(err)
	}
}
