package backup_test

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/node/backup"
	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/nodetest"
)

func TestBackupAndRestore(t *testing.T) {
	r := nodetest.NewRepository(t)
	old := nodetest.StartCluster(t, nil, "a", "b")
	nodetest.Put(t, old.KV("a"), "k", "v")
	old.PutLeased("a", "leased", 7)

	req := old.BackupRequest("first")
	want := old.LeaderState()
	req.VerifyIn = t.TempDir()
	m := r.MustCreate(req)
	if m.Member != "http://"+old.Member(old.Follower()).ClientAddress() || m.Revision != 3 || !m.Verified ||
		!strings.HasPrefix(m.KeysSum, "2:") {
		t.Errorf("manifest %+v", m)
	}
	nodetest.Put(t, old.KV("a"), "later", "v")

	cluster := nodetest.NewCluster(t)
	cfg := cluster.NewConfig("a")
	restore := backup.Restore{Target: nodetest.RestoreTarget(cfg)}
	restore.Target.Cluster = 9
	first, err := r.Restore(t.Context(), restore)
	if err != nil || first.Revision != 3 || first.NewRevision < 3+backup.DefaultBump {
		t.Fatalf("%+v, %v", first, err)
	}

	// A repeated restore is recognized, even with an empty repository.
	nodetest.Expect(t, datadir.ErrImported)(nodetest.NewRepository(t).Restore(t.Context(), restore))

	cluster.Start(cfg)
	cluster.AwaitReady("a")
	cluster.CheckCompactedAt("a", first.NewRevision)
	if got := cluster.LeaderState(); got != want {
		t.Errorf("\n have %s\n want %s", got, want)
	}

	leases := pb.NewLeaseClient(cluster.Dial("a"))
	nodetest.Expect(t, nil)(leases.LeaseRevoke(t.Context(), &pb.LeaseRevokeRequest{ID: 7}))
	cluster.AwaitKeyCount("a", 1)

	second := r.CheckRestore(backup.Restore{}, want)
	if second.NewRevision <= int64(cluster.Member("a").Disk.Store.Revision()) {
		t.Errorf("the second restore begins at revision %d, the first one at %d", second.NewRevision, first.NewRevision)
	}
	if done := r.CheckRestore(backup.Restore{KeepRevision: true}, want); done.NewRevision != 3 {
		t.Errorf("with KeepRevision: %+v", done)
	}

	r.CheckRestore(backup.Restore{File: m.ClusterID + "/data/" + m.Data}, want)
	r.CheckRestoreFails(backup.Restore{File: "none.db"}, "has no file")

	r.MustCreate(cluster.BackupRequest("first"))
	r.CheckRestoreFails(backup.Restore{}, "several clusters")
	r.CheckRestore(backup.Restore{Point: backup.Point{Cluster: m.ClusterID}}, want)
}

func TestEncryptedBackup(t *testing.T) {
	cluster := nodetest.StartAuthCluster(t, nil, "a")
	r := nodetest.NewRepository(t)
	r.Keys = nodetest.NewBackupKeys(t)
	req := cluster.BackupRequest("first")
	if _, err := r.Create(t.Context(), req); err == nil {
		t.Error("a backup has succeeded without a user")
	}

	req.Cluster.User = "root"
	req.Cluster.Password = nodetest.Password
	req.VerifyIn = t.TempDir()
	r.MustCreate(req)
	r.CheckRestore(backup.Restore{}, cluster.LeaderState())

	r.Keys = nodetest.NewBackupKeys(t)
	r.CheckRestoreFails(backup.Restore{}, "encrypted to other keys")

	r.Keys = backup.Keys{}
	r.CheckRestoreFails(backup.Restore{}, "set the private key")
}

func TestDamagedBackup(t *testing.T) {
	cluster := nodetest.StartCluster(t, nil, "a")
	client := cluster.KV("a")
	r := nodetest.NewRepository(t)
	older := cluster.LeaderState()
	r.MustCreate(cluster.BackupRequest("first"))
	nodetest.Put(t, client, "k", "v")
	m := r.MustCreate(cluster.BackupRequest("second"))

	nodetest.WhileDamaged(t, r.Location(m), func(missing bool) {
		want := "the object is damaged"
		if missing {
			want = "the object is missing"
		}

		r.CheckRestoreFails(backup.Restore{}, want)
		if err := r.Verify(t.Context(), m, t.TempDir()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("verify: %v, want %q", err, want)
		}
	})

	nodetest.WhileDamaged(t, r.Files("backups")[1], func(missing bool) {
		r.CheckRestoreFails(backup.Restore{Point: backup.Point{Backup: "second"}}, "does not have")
		if !missing {
			r.CheckRestoreFails(backup.Restore{}, "second.json, is damaged")
			r.CheckRestore(backup.Restore{Point: backup.Point{Backup: "first"}}, older)
		}
	})

	m.KeysSum = "1:0000000000000000"
	err := r.Verify(t.Context(), m, t.TempDir())
	if err == nil || !strings.Contains(err.Error(), "do not use this backup") {
		t.Errorf("verify with another checksum: %v", err)
	}
}

// interceptedStore passes the content of every Put through a function.
type interceptedStore struct {
	objectstore.Store
	intercept func(io.Reader) io.Reader
}

func (s interceptedStore) Put(ctx context.Context, name string, content io.Reader, maxBytes int64) error {
	return s.Store.Put(ctx, name, s.intercept(content), maxBytes)
}

// TestRepeatedBackup: failed attempts leave nothing, and a name belongs to one request.
func TestRepeatedBackup(t *testing.T) {
	cluster := nodetest.StartCluster(t, nil, "a")
	client := cluster.KV("a")
	r := nodetest.NewRepository(t)
	req := cluster.BackupRequest("first")
	req.RequestID = "1"
	req.VerifyIn = t.TempDir()

	wantError := func(req backup.Request, want string, backups int, intercept func(io.Reader) io.Reader) {
		t.Helper()
		_, err := backup.Repository{Store: interceptedStore{r.Store, intercept}}.Create(nodetest.Context(t), req)
		if err == nil || !strings.Contains(err.Error(), want) || len(r.Files("data")) != backups ||
			len(r.Files("backups")) != backups {
			t.Errorf("%v, want %q; files %v", err, want, r.Files("*"))
		}
	}

	wantError(req, "disconnected", 0, func(in io.Reader) io.Reader {
		return io.MultiReader(io.LimitReader(in, 10), iotest.ErrReader(errors.New("disconnected")))
	})
	wantError(req, "the object is damaged", 0, func(in io.Reader) io.Reader {
		return io.MultiReader(in, strings.NewReader("x"))
	})
	r.CheckRestoreFails(backup.Restore{}, "has no backup")

	var first backup.Manifest
	other := cluster.BackupRequest("first")
	// Another request takes the name while this one uploads.
	wantError(other, "choose another name", 1, func(in io.Reader) io.Reader {
		first = r.MustCreate(req)
		return in
	})
	wantError(other, "choose another name", 1, nil)

	nodetest.Put(t, client, "k", "v")
	if again := r.MustCreate(req); again.Data != first.Data || again.Revision != first.Revision {
		t.Errorf("%+v, then %+v", first, again)
	}
}
