package node

import (
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/backup"
	"raftsman.dev/node/backup/archive"
)

// archiveTo makes a member archive to the repository.
func (r testRepository) archiveTo(cfg *Config) {
	cfg.Archive, cfg.Login.BcryptCost = archive.Config{Location: r.dir, Recipients: r.Keys.Recipients, Interval: time.Second}, 4
}

// awaitArchive waits for a state of the leader's archive.
func (b *testCluster) awaitArchive(what string, holds func(admin.Archive) bool) {
	b.t.Helper()
	b.wait(what, func() error {
		if s := b.members[b.leader()].archiver.Status(); s == nil || !holds(*s) {
			return fmt.Errorf("the archive has the status %+v", s)
		}
		return nil
	})
}

// awaitArchived waits until the archive has all writes so far.
func (b *testCluster) awaitArchived(needsBackup bool) {
	b.t.Helper()
	revision := int64(b.members[b.leader()].disk.Store.Revision())
	b.awaitArchive(fmt.Sprint("a complete archive, needs a backup: ", needsBackup), func(s admin.Archive) bool {
		return s.Revision == revision && s.Problem == "" && s.NeedsBackup == needsBackup
	})
}

// awaitMark waits until the leader has marked a second after the call, and returns that second.
func (b *testCluster) awaitMark() (second time.Time) {
	b.t.Helper()
	now := time.Now()
	b.awaitArchive("a mark", func(s admin.Archive) bool { second = s.Until; return second.After(now) })
	return second
}

// TestRestoreToAnyMoment restores the states between writes, before and after a change of leader.
func TestRestoreToAnyMoment(t *testing.T) {
	t.Parallel()
	b, r := newTestCluster(t), newTestRepository(t)
	r.Keys = r.newKeys()
	b.bootstrap(r.archiveTo, "a", "b", "c")
	at := b.follower()
	ctx, ok, conn := testContext(t), b.expect(nil), b.dial(at)
	client, users := pb.NewKVClient(conn), pb.NewAuthClient(conn)
	ok(users.UserAdd(ctx, &pb.AuthUserAddRequest{Name: "former", Password: testPassword}))
	b.putLeased(at, "old lease", 1)
	b.awaitArchived(true)
	r.create(b.backupRequest("base"))

	states := map[backup.Point]string{}
	put(t, client, "k", "1")
	b.putLeased(at, "new lease", 2)
	ok(client.Txn(ctx, &pb.TxnRequest{Success: []*pb.RequestOp{opTxn([]*pb.RequestOp{opPut("brief", "v")}, nil), opTxn([]*pb.RequestOp{opDelete("brief", "")}, nil)}}))
	states[backup.Point{Time: b.awaitMark()}] = b.leaderState()
	ok(users.UserDelete(ctx, &pb.AuthUserDeleteRequest{Name: "former"}))
	ok(pb.NewLeaseClient(conn).LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: 1}))
	put(t, client, "k", "2")
	states[backup.Point{Revision: 7}] = b.leaderState()
	b.awaitArchived(false) // with this leader's mark: another member may have read its own after the next write
	put(t, client, "k", "3")
	b.stop(b.leader())
	put(t, client, "k", "4")
	states[backup.Point{Time: b.awaitMark()}] = b.leaderState()
	put(t, client, "k", "5")
	states[backup.Point{}] = b.leaderState()
	b.awaitArchived(false)
	for point, want := range states {
		r.wantState(backup.Restore{Point: point}, want)
	}

	leader := b.leader()
	if s := b.status(leader).Archive; s == nil || s.RPOSeconds <= 0 || s.RPOSeconds > time.Since(s.Until).Seconds() || b.status(b.follower()).Archive != nil {
		t.Errorf("the leader reports %+v, and a follower %+v", s, b.status(b.follower()).Archive)
	}
	metrics := fetch(t, http.DefaultClient, "http://"+b.configs[leader].ListenMetrics+"/metrics", "").text
	for _, want := range []string{"\nraftsman_archive_rpo_seconds ", "\nraftsman_archive_revision 10\n", "\nraftsman_archive_healthy 1\n"} {
		if !strings.Contains(metrics, want) {
			t.Errorf("the metrics lack %q", want)
		}
	}
}

// TestArchiveOfUsers: users change without a revision. The newest state has the newest ones, from the archive or from a backup.
func TestArchiveOfUsers(t *testing.T) {
	t.Parallel()
	r := newTestRepository(t)
	b := newAuthCluster(t, r.archiveTo, "a")
	req := b.backupRequest("first")
	req.Cluster.User, req.Cluster.Password = "root", testPassword
	m := r.create(req)
	b.expect(nil)(b.auth.UserDelete(b.root, &pb.AuthUserDeleteRequest{Name: "u"}))
	b.awaitMark()
	now := time.Now()
	r.check(os.Chtimes(r.files("backups")[0], now, now)) // as if the upload had taken until now
	r.wantState(backup.Restore{}, b.leaderState())

	b.stop("a")
	cfg := b.configs["a"]
	cfg.Archive = archive.Config{}
	b.start(cfg)
	b.awaitReady("a")
	b.auth = pb.NewAuthClient(b.dial("a"))
	b.expect(nil)(b.auth.RoleDelete(b.login("root"), &pb.AuthRoleDeleteRequest{Role: "r"}))
	if req.Name = "second"; r.create(req).Revision != m.Revision {
		t.Fatal("the revision has changed")
	}
	r.wantState(backup.Restore{}, b.leaderState())
}

// archivedMember starts a member whose archive continues a backup.
func archivedMember(t *testing.T) (*testCluster, pb.KVClient, testRepository) {
	t.Parallel()
	r := newTestRepository(t)
	b, c := single(t, r.archiveTo)
	b.awaitArchived(true)
	r.create(b.backupRequest("base"))
	put(t, c.kv, "k", "archived")
	b.awaitArchived(false)
	return b, c.kv, r
}

func TestDamagedSegment(t *testing.T) {
	b, client, r := archivedMember(t)
	put(t, client, "k", "later")
	b.awaitArchived(false)
	b.stop("a")
	for _, file := range r.files("archive") {
		if strings.Contains(file, fmt.Sprintf("/%020d-%020d-", 2, 2)) {
			r.whileDamaged(file, func(bool) {
				r.wantFailure(backup.Restore{}, "restore to revision 1 or earlier")
			})
			return
		}
	}
	t.Errorf("revision 2 has no segment: %v", r.files("archive"))
}

// TestArchiveNeedsBackup: after a gap, and after a change of the recipients, only a new backup can be continued.
func TestArchiveNeedsBackup(t *testing.T) {
	b, _, r := archivedMember(t)
	restart := func(change func(*Config)) pb.KVClient {
		b.stop("a")
		cfg := b.configs["a"]
		change(&cfg)
		b.start(cfg)
		b.awaitReady("a")
		return pb.NewKVClient(b.dial("a"))
	}
	before := b.leaderState()
	client := restart(func(cfg *Config) { cfg.Archive = archive.Config{} })
	put(t, client, "k", "lost")
	put(t, client, "k", "compacted")
	b.expect(nil)(client.Compact(t.Context(), &pb.CompactionRequest{Revision: 4}))
	restart(r.archiveTo)
	b.awaitArchived(true)
	r.wantFailure(backup.Restore{}, "gap after revision 2")
	r.wantState(backup.Restore{Point: backup.Point{Revision: 2}}, before)
	for _, name := range []string{"first-key", "second-key"} {
		r.Keys = r.newKeys()
		client = restart(r.archiveTo)
		b.awaitArchived(true)
		r.create(b.backupRequest(name))
		put(t, client, "k", name)
		b.awaitArchived(false)
		r.wantState(backup.Restore{}, b.leaderState())
	}
}

// TestArchiveLocationVanishes: the location cannot be written, then is empty, and then returns. No write is missing afterwards.
func TestArchiveLocationVanishes(t *testing.T) {
	b, client, r := archivedMember(t)
	away := r.dir + "-away"
	r.check(os.Rename(r.dir, away))
	r.check(os.WriteFile(r.dir, nil, 0o600))
	put(t, client, "unwritable", "v")
	b.awaitArchive("a problem", func(s admin.Archive) bool { return strings.Contains(s.Problem, r.dir) && s.Revision == 2 })
	r.check(os.Remove(r.dir))
	b.awaitArchived(true)
	r.check(os.RemoveAll(r.dir))
	r.check(os.Rename(away, r.dir))
	put(t, client, "returned", "v")
	b.awaitArchived(false)
	r.wantState(backup.Restore{}, b.leaderState())
}

// TestArchiveAtStop stops all members long before the next upload is due.
func TestArchiveAtStop(t *testing.T) {
	t.Parallel()
	for _, names := range [][]string{{"a"}, {"a", "b", "c"}} {
		b, r := newTestCluster(t), newTestRepository(t)
		b.bootstrap(func(cfg *Config) {
			r.archiveTo(cfg)
			cfg.Archive.Interval = time.Hour
		}, names...)
		b.awaitArchived(true)
		r.create(b.backupRequest("base"))
		put(t, pb.NewKVClient(b.dial(b.leader())), "k", "last")
		want := b.leaderState()
		b.stopTogether(names...)
		r.wantState(backup.Restore{}, want)
	}
}
