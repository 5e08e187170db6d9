package datadir

import (
	"errors"
	"strings"
	"testing"

	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/disk/vfs/vfstest"
	"raftsman.dev/node/raft"
)

// A data directory records its "home": the peer address and the file system location at which its member runs. A
// different home at the next start reveals that the directory was copied. This file also tests OpenStopped and the
// steps of `raftsman new-cluster`, which turns such a copy into a separate cluster and forgets the old home.

func TestGoldenHome(t *testing.T) {
	const want = "raftsman-home 1\na.peers:2380\n2-5f-0\n"
	h := Home{Address: "a.peers:2380", DirID: "2-5f-0"}
	encoded := encodeHome(h)
	if !strings.HasPrefix(encoded, want) {
		t.Fatalf("encoded home = %q, want the prefix %q; format version 1 must not change", encoded, want)
	}
	if got := decodeHome(encoded); got != h {
		t.Fatalf("decoded home = %+v, want %+v", got, h)
	}
}

// The recorded home survives a restart. A damaged record is ignored, so that it does not prevent a start.
func TestHomeSurvivesRestartAndDamageIsIgnored(t *testing.T) {
	disk := vfstest.NewMem()
	d := open(t, disk, "a")
	h := Home{Address: "a:1", DirID: "7"}
	if none, err := d.Home(); err != nil || none != (Home{}) {
		t.Errorf("home of a new directory: got %+v and %v, want an empty home and no error", none, err)
	}
	if err := errors.Join(d.SetHome(h), d.Close()); err != nil {
		t.Fatal(err)
	}

	d = open(t, disk, "a")
	if got, err := d.Home(); err != nil || got != h {
		t.Errorf("home after a restart: got %+v and %v, want %+v", got, err, h)
	}

	// Truncate the record at every byte, and flip a bit in every byte.
	whole := encodeHome(h)
	for i := range whole {
		for _, bad := range []string{whole[:i], whole[:i] + string(whole[i]^1) + whole[i+1:]} {
			if err := vfs.WriteFile(disk, d.path, homeFile, []byte(bad)); err != nil {
				t.Fatal(err)
			}
			if got, err := d.Home(); err != nil || got != (Home{}) {
				t.Fatalf("the invalid home %q: got %+v and %v, want an empty home and no error", bad, got, err)
			}
		}
	}
}

// Between BeginNewCluster and FinishNewCluster, only OpenStopped can open the directory. Afterwards none of the old
// member's marker files prevents a start.
func TestNewClusterIsFinishedFirst(t *testing.T) {
	// The old member has joined cluster 7, has a home, and has a rollback marker that prevents its start.
	disk := vfstest.NewMem()
	d := open(t, disk, "a")
	err := errors.Join(d.Join(7), d.SetHome(Home{Address: "a:1"}), d.MarkRolledBack("older"), d.Close())
	if err != nil {
		t.Fatal(err)
	}

	// Begin to turn it into member 50 of cluster 9. Then begin again as member 51, as after an interrupted command.
	for member := range raft.MemberID(2) {
		stopped, err := OpenStopped(disk, "data")
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(stopped.BeginNewCluster(50+member, 9), stopped.Close()); err != nil {
			t.Fatal(err)
		}
		_, err = Open(disk, "data", "a", 0, seededRandom(1))
		if err == nil || !strings.Contains(err.Error(), "run it again") {
			t.Fatalf("an unfinished directory: got %v, want an error that says to run it again", err)
		}
	}

	stopped, err := OpenStopped(disk, "data")
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(stopped.FinishNewCluster(), stopped.Close()); err != nil {
		t.Fatal(err)
	}

	// The directory opens as member 51 without a home. It keeps the log's secret salt, because it keeps the log.
	salt := d.LogSalt()
	d = open(t, disk, "a")
	if d.LogSalt() != salt {
		t.Errorf("got salt %x, want %x, with which the log was written", d.LogSalt(), salt)
	}
	if id := d.Identity(); id.Member != 51 || id.Cluster != 9 {
		t.Errorf("identity = %+v, want member 51 of cluster 9", id)
	}
	if home, err := d.Home(); err != nil || home != (Home{}) {
		t.Errorf("Home = %+v, %v; want an empty home and no error", home, err)
	}
}

// OpenStopped rejects a directory that does not hold a member of a cluster, and the directory of a running member.
func TestOpenStoppedErrors(t *testing.T) {
	disk := vfstest.NewMem()
	if _, err := OpenStopped(disk, "data"); !errors.Is(err, ErrForeign) {
		t.Errorf("OpenStopped without a directory: got %v, want ErrForeign", err)
	}

	d := open(t, disk, "a")
	if _, err := OpenStopped(disk, "data"); !errors.Is(err, vfs.ErrLocked) {
		t.Errorf("OpenStopped of a running member: got %v, want ErrLocked", err)
	}
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}

	_, err := OpenStopped(disk, "data")
	if !errors.Is(err, ErrForeign) || !strings.Contains(err.Error(), "never joined") {
		t.Errorf("OpenStopped of an unjoined member: got %v, want ErrForeign that says it never joined", err)
	}
}

func FuzzDecodeHome(f *testing.F) {
	f.Add(encodeHome(Home{Address: "a:1", DirID: "7"}))
	f.Fuzz(func(t *testing.T, s string) {
		if h := decodeHome(s); h != (Home{}) && encodeHome(h) != s {
			t.Fatalf("%q was read as %+v, which has another encoding", s, h)
		}
	})
}
