package node

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/replication/membership"
)

// copies stops the members, copies their data directories and starts the members again. The copies look as if they
// had been made while the members ran. copies returns settings with which the copies start at other addresses, as
// peers of each other.
func (b *testCluster) copies(names ...string) map[string]Config {
	b.t.Helper()
	all := map[string]Config{}
	var peers []string
	for _, name := range names {
		b.stop(name)
	}
	for _, name := range names {
		cfg := b.config(name)
		cfg.DataDir = copyDir(b.t, b.configs[name].DataDir)
		addBoots(b.t, name, cfg.DataDir, 2) // the copy's next boot is higher than the original's
		cfg.ListenPeer = "127.0.0.1:" + freePort(b.t)
		peers = append(peers, cfg.ListenPeer)
		all[name] = cfg
	}
	for _, name := range names {
		cfg := all[name]
		cfg.Peers = peers
		all[name] = cfg
		b.start(b.configs[name])
	}
	for _, name := range names {
		b.awaitReady(name)
		b.awaitConnected(name)
	}
	return all
}

// checkWrites puts a key through every member, and waits until all have the same state.
func (b *testCluster) checkWrites(when string) {
	b.t.Helper()
	for name := range b.members {
		put(b.t, pb.NewKVClient(b.dial(name)), when+"/"+name, "v")
	}
	b.awaitEqual()
}

// TestCopyIsRefused: a copy does not start at another address, whether all, some or none of the original members run. The error
// says how to make the copy a separate cluster.
func TestCopyIsRefused(t *testing.T) {
	b := newTestCluster(t)
	names := []string{"a", "b", "c"}
	b.bootstrap(nil, names...)
	copies := b.copies(names...)
	checkRejected := func(when string) {
		t.Helper()
		for name, cfg := range copies {
			m, err := Start(cfg)
			if err == nil {
				b.members["copy of "+name] = m
				t.Errorf("%s: the copy of %s has started", when, name)
				continue
			}
			for _, want := range []string{b.configs[name].ListenPeer, "/raftsman new-cluster --data-dir " + cfg.DataDir + " --advertise-peer " + cfg.ListenPeer, "--moved"} {
				if !errors.Is(err, datadir.ErrCopy) || !strings.Contains(err.Error(), want) {
					t.Errorf("%s: %v does not say %q", when, err, want)
				}
			}
		}
	}
	checkRejected("all running")
	b.checkWrites("all running")
	b.stop("a")
	checkRejected("one down")
	b.checkWrites("one down")
	b.stop("b")
	b.stop("c")
	checkRejected("all down")
	for _, name := range names {
		b.start(b.configs[name])
	}
	b.checkWrites("restarted")
}

// TestCopyOfAMachineIsRefusedByPeers: a copy of a whole machine looks like a member that has moved, so it starts. The original
// members reject its connections, and are not disturbed otherwise.
func TestCopyOfAMachineIsRefusedByPeers(t *testing.T) {
	b := newTestCluster(t)
	names := []string{"a", "b", "c"}
	b.bootstrap(nil, names...)
	copies := b.copies(names...)
	for name, cfg := range copies {
		cfg.Moved = true
		m, err := Start(cfg)
		if err != nil {
			t.Fatal(err)
		}
		b.members["copy of "+name] = m
	}
	for _, name := range names {
		copied := "copy of " + name
		select {
		case err := <-b.members[copied].Failed():
			if !errors.Is(err, datadir.ErrCopy) || !strings.Contains(err.Error(), "raftsman new-cluster") {
				t.Errorf("%s: %v", copied, err)
			}
		case <-time.After(testTimeout):
			t.Errorf("%s does not stop", copied)
		}
		b.stop(copied)
	}
	b.checkWrites("after copies")
	for _, name := range names {
		if n := b.members[name].runner.Status().Term; n != b.members["a"].runner.Status().Term || b.members[name].running.Err() != nil {
			t.Errorf("%s is in term %d, and has stopped: %v", name, n, b.members[name].running.Err() != nil)
		}
	}
}

// TestNewClusterOfACopy: a copy becomes a separate cluster with all data, new IDs and new members, while the original runs.
func TestNewClusterOfACopy(t *testing.T) {
	b := newTestCluster(t)
	names := []string{"a", "b", "c"}
	b.bootstrap(nil, names...)
	put(t, pb.NewKVClient(b.dial("a")), "before", "v")
	cfg := b.copies(names...)["b"]
	id, err := newcluster.FromSurvivor(newcluster.Survivor{DataDir: cfg.DataDir, PeerAddress: cfg.ListenPeer, Bump: 1000})
	if err != nil {
		t.Fatal(err)
	}
	if original := b.members["b"].identity; id.Member == original.Member || id.Cluster == original.Cluster || id.Cluster == 0 {
		t.Errorf("the copy is member %v of cluster %v, and the original %v of %v", id.Member, id.Cluster, original.Member, original.Cluster)
	}
	other := newTestCluster(t)
	other.start(cfg)
	other.awaitReady("b")
	if got := get(t, pb.NewKVClient(other.dial("b")), "before"); got != "v" {
		t.Errorf("the copy has %q", got)
	}
	cluster := pb.NewClusterClient(other.dial("b"))
	for _, name := range []string{"x", "y"} {
		other.start(other.config(name))
		other.join(cluster, name)
	}
	b.checkWrites("original")
	other.checkWrites("copy")
	if got := get(t, pb.NewKVClient(other.dial("x")), "original/a"); got != "" {
		t.Error("the new cluster has a write of the old one")
	}
	if _, err := newcluster.FromSurvivor(newcluster.Survivor{DataDir: cfg.DataDir, PeerAddress: cfg.ListenPeer, Bump: 1000}); err == nil || !strings.Contains(err.Error(), "in use") {
		t.Errorf("a running member: %v", err)
	}
	for address, want := range map[string]string{"": "--advertise-peer", ":2380": "--advertise-peer", "h:1": "holds no member"} {
		if _, err := newcluster.FromSurvivor(newcluster.Survivor{DataDir: t.TempDir(), PeerAddress: address, Bump: 1000}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("address %q: %v, want %q", address, err, want)
		}
	}
}

// TestNewClusterOfANewMember: in a copy of a new member all entries are in the log, and the store has not flushed any of them.
func TestNewClusterOfANewMember(t *testing.T) {
	b := newTestCluster(t)
	b.bootstrap(nil, "a")
	put(t, pb.NewKVClient(b.dial("a")), "k", "v")
	cfg := b.config("a")
	cfg.DataDir, cfg.ListenPeer = copyDir(t, b.configs["a"].DataDir), "127.0.0.1:"+freePort(t)
	if _, err := newcluster.FromSurvivor(newcluster.Survivor{DataDir: cfg.DataDir, PeerAddress: cfg.ListenPeer, Bump: 1000}); err != nil {
		t.Fatal(err)
	}
	other := newTestCluster(t)
	other.start(cfg)
	other.awaitReady("a")
	if got := get(t, pb.NewKVClient(other.dial("a")), "k"); got != "v" {
		t.Errorf("the copy has %q", got)
	}
}

// TestCopyUnderAnOperator: under an operator a member on a volume that was copied from another namespace serves only its admin
// and metrics ports. It does not report the volume as damaged, because the operator deletes damaged volumes.
func TestCopyUnderAnOperator(t *testing.T) {
	b := newTestCluster(t)
	b.bootstrap(nil, "a")
	b.stop("a")
	cfg := b.configs["a"]
	cfg.Managed, cfg.AdvertisePeer = true, "a.peers.another-namespace.svc:2380"
	b.start(cfg)
	if s := b.status("a"); s.State != admin.StateCopied || !strings.Contains(s.Problem, "raftsman new-cluster") || strings.Contains(s.Problem, "--moved") {
		t.Errorf("state %s, problem %q", s.State, s.Problem)
	}
	b.stop("a")
	original := cfg
	original.AdvertisePeer = ""
	b.start(original)
	b.awaitReady("a")
	b.stop("a")
	b.start(cfg)
	// As with `kubectl exec`, while the member runs and reports the problem.
	id, err := newcluster.FromSurvivor(newcluster.Survivor{DataDir: cfg.DataDir, PeerAddress: cfg.AdvertisePeer, Bump: 1000})
	if err != nil {
		t.Fatal(err)
	}
	b.stop("a")
	b.start(cfg)
	b.awaitReady("a")
	if s := b.status("a"); s.MemberID != id.Member.String() || s.ClusterID != id.Cluster.String() {
		t.Errorf("the copy is member %s of cluster %s, want %+v", s.MemberID, s.ClusterID, id)
	}
}

// TestMemberMovesWithItsData: a data directory may be copied to another machine after `member update` has set the new
// address. This is how members are moved, as with etcd.
func TestMemberMovesWithItsData(t *testing.T) {
	b := newTestCluster(t)
	b.bootstrap(nil, "a", "b", "c")
	moved := b.follower()
	newAddress := "127.0.0.1:" + freePort(t)
	if _, err := pb.NewClusterClient(b.dial(moved)).MemberUpdate(t.Context(), &pb.MemberUpdateRequest{ID: uint64(b.members[moved].identity.Member), PeerURLs: []string{membership.PeerURL(newAddress)}}); err != nil {
		t.Fatal(err)
	}
	b.wait("the new address in the member's own membership", func() error {
		if x, _ := b.members[moved].runner.Status().Membership.Find(b.members[moved].identity.Member); x.PeerAddress != newAddress {
			return fmt.Errorf("the address is %s", x.PeerAddress)
		}
		return nil
	})
	b.stop(moved)
	cfg := b.configs[moved]
	cfg.DataDir, cfg.ListenPeer = copyDir(t, cfg.DataDir), newAddress
	b.start(cfg)
	b.awaitReady(moved)
	b.checkWrites("moved")
}
