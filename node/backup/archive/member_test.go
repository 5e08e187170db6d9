package archive_test

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/api/admin"
	"raftsman.dev/node"
	"raftsman.dev/node/backup"
	"raftsman.dev/node/backup/archive"
	"raftsman.dev/node/nodetest"
)

// archiveTo returns a change of settings that makes a member archive to the repository.
func archiveTo(r nodetest.Repository) func(*node.Config) {
	return func(cfg *node.Config) {
		cfg.Archive = archive.Config{Location: r.Dir, Recipients: r.Keys.Recipients, Interval: time.Second}
		cfg.Login.BcryptCost = 4
	}
}

// awaitArchive waits for a state of the leader's archive.
func awaitArchive(t *testing.T, cluster *nodetest.Cluster, what string, holds func(admin.Archive) bool) {
	t.Helper()
	nodetest.Eventually(t, what, func() error {
		if s := cluster.Status(cluster.Leader()).Archive; s == nil || !holds(*s) {
			return fmt.Errorf("the archive has the status %+v", s)
		}
		return nil
	})
}

// awaitArchived waits until the archive has all writes so far.
func awaitArchived(t *testing.T, cluster *nodetest.Cluster, needsBackup bool) {
	t.Helper()
	revision := int64(cluster.Member(cluster.Leader()).Disk.Store.Revision())
	awaitArchive(t, cluster, fmt.Sprint("a complete archive, needs a backup: ", needsBackup),
		func(s admin.Archive) bool {
			return s.Revision == revision && s.Problem == "" && s.NeedsBackup == needsBackup
		})
}

// awaitMark waits until the leader has marked a second after the call, and returns that second.
func awaitMark(t *testing.T, cluster *nodetest.Cluster) (second time.Time) {
	t.Helper()
	now := time.Now()
	awaitArchive(t, cluster, "a mark", func(s admin.Archive) bool {
		second = s.Until
		return second.After(now)
	})
	return second
}

// TestRestoreToAnyMoment restores the states between writes, before and after a change of leader.
func TestRestoreToAnyMoment(t *testing.T) {
	t.Parallel()
	cluster := nodetest.NewCluster(t)
	r := nodetest.NewRepository(t)
	r.Keys = nodetest.NewBackupKeys(t)
	cluster.Bootstrap(archiveTo(r), "a", "b", "c")

	at := cluster.Follower()
	ctx := nodetest.Context(t)
	ok := nodetest.Expect(t, nil)
	conn := cluster.Dial(at)
	client := pb.NewKVClient(conn)
	users := pb.NewAuthClient(conn)

	ok(users.UserAdd(ctx, &pb.AuthUserAddRequest{Name: "former", Password: nodetest.Password}))
	cluster.PutLeased(at, "old lease", 1)
	awaitArchived(t, cluster, true)
	r.MustCreate(cluster.BackupRequest("base"))

	states := map[backup.Point]string{}
	nodetest.Put(t, client, "k", "1")
	cluster.PutLeased(at, "new lease", 2)
	ok(client.Txn(ctx, &pb.TxnRequest{
		Success: []*pb.RequestOp{
			nodetest.OpTxn([]*pb.RequestOp{nodetest.OpPut("brief", "v")}, nil),
			nodetest.OpTxn([]*pb.RequestOp{nodetest.OpDelete("brief", "")}, nil),
		},
	}))
	states[backup.Point{Time: awaitMark(t, cluster)}] = cluster.LeaderState()

	ok(users.UserDelete(ctx, &pb.AuthUserDeleteRequest{Name: "former"}))
	ok(pb.NewLeaseClient(conn).LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: 1}))
	nodetest.Put(t, client, "k", "2")
	states[backup.Point{Revision: 7}] = cluster.LeaderState()

	// With this leader's mark: another member may have read its own after the next write.
	awaitArchived(t, cluster, false)
	nodetest.Put(t, client, "k", "3")
	cluster.Stop(cluster.Leader())
	nodetest.Put(t, client, "k", "4")
	states[backup.Point{Time: awaitMark(t, cluster)}] = cluster.LeaderState()

	nodetest.Put(t, client, "k", "5")
	states[backup.Point{}] = cluster.LeaderState()
	awaitArchived(t, cluster, false)

	for point, want := range states {
		r.CheckRestore(backup.Restore{Point: point}, want)
	}

	leader := cluster.Leader()
	s := cluster.Status(leader).Archive
	if s == nil || s.RPOSeconds <= 0 || s.RPOSeconds > time.Since(s.Until).Seconds() ||
		cluster.Status(cluster.Follower()).Archive != nil {
		t.Errorf("the leader reports %+v, and a follower %+v", s, cluster.Status(cluster.Follower()).Archive)
	}

	metrics := cluster.MetricsPage(leader, "/metrics").Text
	for _, want := range []string{
		"\nraftsman_archive_rpo_seconds ", "\nraftsman_archive_revision 10\n", "\nraftsman_archive_healthy 1\n",
	} {
		if !strings.Contains(metrics, want) {
			t.Errorf("the metrics lack %q", want)
		}
	}
}

// TestArchiveOfUsers: users change without a revision. The newest state has the newest ones, from the archive or from a
// backup.
func TestArchiveOfUsers(t *testing.T) {
	t.Parallel()
	r := nodetest.NewRepository(t)
	cluster := nodetest.StartAuthCluster(t, archiveTo(r), "a")
	req := cluster.BackupRequest("first")
	req.Cluster.User = "root"
	req.Cluster.Password = nodetest.Password
	m := r.MustCreate(req)

	nodetest.Expect(t, nil)(cluster.Auth.UserDelete(cluster.Root, &pb.AuthUserDeleteRequest{Name: "u"}))
	awaitMark(t, cluster.Cluster)
	now := time.Now()
	nodetest.NoError(t, os.Chtimes(r.Files("backups")[0], now, now)) // as if the upload had taken until now
	r.CheckRestore(backup.Restore{}, cluster.LeaderState())

	cluster.Stop("a")
	cfg := cluster.Config("a")
	cfg.Archive = archive.Config{}
	cluster.Start(cfg)
	cluster.AwaitReady("a")

	cluster.Auth = pb.NewAuthClient(cluster.Dial("a"))
	nodetest.Expect(t, nil)(cluster.Auth.RoleDelete(cluster.Login("root"), &pb.AuthRoleDeleteRequest{Role: "r"}))
	req.Name = "second"
	if r.MustCreate(req).Revision != m.Revision {
		t.Fatal("the revision has changed")
	}
	r.CheckRestore(backup.Restore{}, cluster.LeaderState())
}

// archivedMember starts a member whose archive continues a backup.
func archivedMember(t *testing.T) (*nodetest.Cluster, pb.KVClient, nodetest.Repository) {
	t.Parallel()
	r := nodetest.NewRepository(t)
	cluster := nodetest.StartCluster(t, archiveTo(r), "a")
	client := cluster.KV("a")
	awaitArchived(t, cluster, true)
	r.MustCreate(cluster.BackupRequest("base"))
	nodetest.Put(t, client, "k", "archived")
	awaitArchived(t, cluster, false)
	return cluster, client, r
}

func TestDamagedSegment(t *testing.T) {
	cluster, client, r := archivedMember(t)
	nodetest.Put(t, client, "k", "later")
	awaitArchived(t, cluster, false)
	cluster.Stop("a")

	for _, file := range r.Files("archive") {
		if strings.Contains(file, fmt.Sprintf("/%020d-%020d-", 2, 2)) {
			nodetest.WhileDamaged(t, file, func(bool) {
				r.CheckRestoreFails(backup.Restore{}, "restore to revision 1 or earlier")
			})
			return
		}
	}

	t.Errorf("revision 2 has no segment: %v", r.Files("archive"))
}

// TestArchiveNeedsBackup: after a gap, and after a change of the recipients, only a new backup can be continued.
func TestArchiveNeedsBackup(t *testing.T) {
	cluster, _, r := archivedMember(t)
	restart := func(change func(*node.Config)) pb.KVClient {
		cluster.Stop("a")
		cfg := cluster.Config("a")
		change(&cfg)
		cluster.Start(cfg)
		cluster.AwaitReady("a")
		return cluster.KV("a")
	}

	before := cluster.LeaderState()
	client := restart(func(cfg *node.Config) { cfg.Archive = archive.Config{} })
	nodetest.Put(t, client, "k", "lost")
	nodetest.Put(t, client, "k", "compacted")
	nodetest.Expect(t, nil)(client.Compact(t.Context(), &pb.CompactionRequest{Revision: 4}))

	restart(archiveTo(r))
	awaitArchived(t, cluster, true)
	r.CheckRestoreFails(backup.Restore{}, "gap after revision 2")
	r.CheckRestore(backup.Restore{Point: backup.Point{Revision: 2}}, before)

	for _, name := range []string{"first-key", "second-key"} {
		r.Keys = nodetest.NewBackupKeys(t)
		client = restart(archiveTo(r))
		awaitArchived(t, cluster, true)
		r.MustCreate(cluster.BackupRequest(name))
		nodetest.Put(t, client, "k", name)
		awaitArchived(t, cluster, false)
		r.CheckRestore(backup.Restore{}, cluster.LeaderState())
	}
}

// TestArchiveLocationVanishes: the location cannot be written, then is empty, and then returns. No write is missing
// afterwards.
func TestArchiveLocationVanishes(t *testing.T) {
	cluster, client, r := archivedMember(t)

	away := r.Dir + "-away"
	nodetest.NoError(t, os.Rename(r.Dir, away))
	nodetest.NoError(t, os.WriteFile(r.Dir, nil, 0o600))
	nodetest.Put(t, client, "unwritable", "v")
	awaitArchive(t, cluster, "a problem", func(s admin.Archive) bool {
		return strings.Contains(s.Problem, r.Dir) && s.Revision == 2
	})

	nodetest.NoError(t, os.Remove(r.Dir))
	awaitArchived(t, cluster, true)

	nodetest.NoError(t, os.RemoveAll(r.Dir))
	nodetest.NoError(t, os.Rename(away, r.Dir))
	nodetest.Put(t, client, "returned", "v")
	awaitArchived(t, cluster, false)
	r.CheckRestore(backup.Restore{}, cluster.LeaderState())
}

// TestArchiveAtStop stops all members long before the next upload is due.
func TestArchiveAtStop(t *testing.T) {
	t.Parallel()
	for _, names := range [][]string{{"a"}, {"a", "b", "c"}} {
		cluster := nodetest.NewCluster(t)
		r := nodetest.NewRepository(t)
		cluster.Bootstrap(func(cfg *node.Config) {
			archiveTo(r)(cfg)
			cfg.Archive.Interval = time.Hour
		}, names...)
		awaitArchived(t, cluster, true)
		r.MustCreate(cluster.BackupRequest("base"))

		nodetest.Put(t, cluster.KV(cluster.Leader()), "k", "last")
		want := cluster.LeaderState()
		cluster.StopLeaderLast()
		r.CheckRestore(backup.Restore{}, want)
	}
}
