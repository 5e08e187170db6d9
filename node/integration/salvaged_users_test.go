package integration

import (
	"os"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/backup/restore"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/store/auth"
)

// The store keeps all users and roles in one row, which also records whether authentication is enabled. These tests
// check that damage never opens the salvaged keys to more clients, and never closes a cluster that had no users.

// The kinds of the rows with the users and roles, and with the leases. See package kv.
const (
	usersKind  = 'u'
	leasesKind = 'l'
)

// restoreAfterDamage stops the cluster's only member, damages its tables of one kind, and replaces its data with a
// restore of the salvaged backup. The member is left stopped.
func restoreAfterDamage(t *testing.T, cluster *nodetest.Cluster, kind byte) restore.Result {
	t.Helper()
	cfg := cluster.Config("a")

	// Recover into a new cluster, which starts a new log, so that the store cannot be rebuilt from the log alone.
	cluster.Stop("a")
	survivor := newcluster.Survivor{DataDir: cfg.DataDir, PeerAddress: cfg.ListenPeer}
	nodetest.Expect(t, nil)(newcluster.FromSurvivor(survivor))

	tables := nodetest.Tables(t, cfg.DataDir)[kind]
	if len(tables) == 0 {
		t.Fatalf("the store has no table of kind %c", kind)
	}
	for _, table := range tables {
		nodetest.FlipBit(t, table, 0)
	}

	r := nodetest.NewRepository(t)
	backUpSalvaged(t, r, cfg.DataDir)
	nodetest.NoError(t, os.RemoveAll(cfg.DataDir))

	target := newcluster.Target{DataDir: cfg.DataDir, Name: "a", PeerAddress: cfg.ListenPeer}
	done, err := restore.Run(t.Context(), r.Repository, restore.Request{Target: target})
	nodetest.NoError(t, err)
	return done
}

func TestSalvageWithoutUsersAdmitsOnlyRoot(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartAuthCluster(t, nil, "a")
	nodetest.Expect(t, nil)(cluster.KV("a").Put(cluster.Root, &pb.PutRequest{Key: []byte("secret")}))

	done := restoreAfterDamage(t, cluster.Cluster, usersKind)
	checkContains(t, "Salvage", done.Salvage, "users and roles")
	cluster.Restart("a")

	read := &pb.RangeRequest{Key: []byte("secret")}
	nodetest.Expect(t, rpctypes.ErrGRPCUserEmpty)(cluster.KV("a").Range(nodetest.Context(t), read))

	// root has no password yet, which must not be the same as an empty password.
	logins := pb.NewAuthClient(cluster.Dial("a"))
	login := &pb.AuthenticateRequest{Name: auth.Root}
	nodetest.Expect(t, rpctypes.ErrGRPCAuthFailed)(logins.Authenticate(nodetest.Context(t), login))

	// With its certificate, root can manage the users, and can give itself a password.
	root := cluster.Member("a").Disk.Store.Auth().User(auth.Root)
	if root == nil || !root.HasRole(auth.Root) || root.NoPassword {
		t.Errorf("root = %+v, want a user with the root role that can get a password", root)
	}
}

func TestSalvageKeepsReadableUsers(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartAuthCluster(t, nil, "a")
	leases := pb.NewLeaseClient(cluster.Dial("a"))
	nodetest.Expect(t, nil)(leases.LeaseGrant(cluster.Root, &pb.LeaseGrantRequest{TTL: 600}))

	restoreAfterDamage(t, cluster.Cluster, leasesKind)
	cluster.Restart("a")

	cluster.Auth = pb.NewAuthClient(cluster.Dial("a"))
	nodetest.Expect(t, nil)(cluster.KV("a").Put(cluster.Login("u"), &pb.PutRequest{Key: []byte("b")}))
}

func TestSalvageLeavesAClusterWithoutUsersOpen(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a")
	cluster.PutLeased("a", "leased", 7)

	restoreAfterDamage(t, cluster, leasesKind)
	cluster.Restart("a")

	nodetest.Put(t, cluster.KV("a"), "key", "value")
}
