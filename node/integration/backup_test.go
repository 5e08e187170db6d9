package integration

import (
	"context"
	"errors"
	"io"
	"os"
	"strings"
	"testing"
	"testing/iotest"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/node"
	"raftsman.dev/node/backup"
	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/backup/restore"
	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/nodetest"
)

func TestBackupAndRestore(t *testing.T) {
	t.Parallel()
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
	restoring := restore.Request{Target: nodetest.RestoreTarget(cfg)}
	restoring.Target.Cluster = 9
	first, err := restore.Run(t.Context(), r.Repository, restoring)
	if err != nil || first.Revision != 3 || first.NewRevision < 1_000_000_000 {
		t.Fatalf("restored %+v (error %v), want revision 3, raised to at least a billion", first, err)
	}

	// A repeated restore is recognized, even with an empty repository.
	empty := nodetest.NewRepository(t)
	nodetest.Expect(t, datadir.ErrImported)(restore.Run(t.Context(), empty.Repository, restoring))

	cluster.Start(cfg)
	cluster.AwaitReady("a")
	cluster.CheckCompactedAt("a", first.NewRevision)
	if got := cluster.LeaderState(); got != want {
		t.Errorf("\n have %s\n want %s", got, want)
	}

	leases := pb.NewLeaseClient(cluster.Dial("a"))
	nodetest.Expect(t, nil)(leases.LeaseRevoke(t.Context(), &pb.LeaseRevokeRequest{ID: 7}))
	cluster.AwaitKeyCount("a", 1)

	second := r.CheckRestore(restore.Request{}, want)
	if second.NewRevision <= int64(cluster.Member("a").Disk.Store.Revision()) {
		t.Errorf("the second restore begins at revision %d, the first one at %d", second.NewRevision, first.NewRevision)
	}
	if done := r.CheckRestore(restore.Request{KeepRevision: true}, want); done.NewRevision != 3 {
		t.Errorf("with KeepRevision: %+v", done)
	}

	r.CheckRestore(restore.Request{File: m.ClusterID + "/data/" + m.Data}, want)
	r.CheckRestoreFails(restore.Request{File: "none.db"}, "has no file")

	// The restored cluster continues the old one.
	r.MustCreate(cluster.BackupRequest("first"))
	r.CheckRestore(restore.Request{}, cluster.LeaderState())
	r.CheckRestore(restore.Request{Point: catalog.Point{Cluster: m.ClusterID}}, cluster.LeaderState())
	r.CheckRestore(restore.Request{Point: catalog.Point{Cluster: m.ClusterID, Backup: "first"}}, want)

	if unused := r.CheckRestore(restore.Request{}, cluster.LeaderState()).Unused; len(unused) > 0 {
		t.Errorf("the new cluster has all that the old one has backed up, but %q", unused)
	}

	r.MustCreate(old.BackupRequest("second"))
	r.CheckRestoreFails(restore.Request{}, "several histories")
}

// Restoring an old backup skips the writes in newer backups. A later restore must still report those writes as unused.
func TestRestoreAfterOneOfAnOldBackup(t *testing.T) {
	t.Parallel()
	r := nodetest.NewRepository(t)
	old := nodetest.StartCluster(t, nil, "a")
	r.MustCreate(old.BackupRequest("older"))
	nodetest.Put(t, old.KV("a"), "k", "left out")
	r.MustCreate(old.BackupRequest("newer"))

	cluster := nodetest.NewCluster(t)
	cfg := cluster.NewConfig("a")
	req := restore.Request{Target: nodetest.RestoreTarget(cfg), Point: catalog.Point{Backup: "older"}}
	nodetest.Expect(t, nil)(restore.Run(t.Context(), r.Repository, req))
	cluster.Start(cfg)
	cluster.AwaitReady("a")
	r.MustCreate(cluster.BackupRequest("successor"))

	unused := strings.Join(r.CheckRestore(restore.Request{}, cluster.LeaderState()).Unused, "; ")
	if !strings.Contains(unused, "has writes up to revision 2") || !strings.Contains(unused, "began from revision 1 ") {
		t.Errorf("not used: %q", unused)
	}
}

func TestEncryptedBackup(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartAuthCluster(t, nil, "a")
	r := nodetest.NewRepository(t)
	r.Keys = nodetest.NewBackupKeys(t)
	req := cluster.BackupRequest("first")
	if _, err := backup.Create(t.Context(), r.Repository, req); err == nil {
		t.Error("a backup has succeeded without a user")
	}

	req = cluster.RootBackupRequest("first")
	req.VerifyIn = t.TempDir()
	r.MustCreate(req)
	r.CheckRestore(restore.Request{}, cluster.LeaderState())

	r.Keys = nodetest.NewBackupKeys(t)
	r.CheckRestoreFails(restore.Request{}, "not encrypted to any of the keys")

	r.Keys = format.Keys{}
	r.CheckRestoreFails(restore.Request{}, "set the private key")
}

func TestDamagedBackup(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a")
	client := cluster.KV("a")
	r := nodetest.NewRepository(t)
	older := cluster.LeaderState()
	r.MustCreate(cluster.BackupRequest("first"))
	nodetest.Put(t, client, "k", "v")
	m := r.MustCreate(cluster.BackupRequest("second"))

	// The snapshot of the newest backup is damaged.
	nodetest.WhileDamaged(t, r.Location(m), func(missing bool) {
		want := "the object is damaged"
		if missing {
			want = "the object is missing"
		}

		r.CheckRestoreFails(restore.Request{}, want)
		r.CheckRestoreFails(restore.Request{}, "to revision 1:")
		_, err := restore.Verify(t.Context(), r.Repository, catalog.Point{}, t.TempDir())
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("verify: %v, want %q", err, want)
		}
	})

	// The manifest of the newest backup is damaged.
	nodetest.WhileDamaged(t, r.Files("backups")[1], func(missing bool) {
		r.CheckRestoreFails(restore.Request{Point: catalog.Point{Backup: "second"}}, "has no backup second")
		if !missing {
			r.CheckRestoreFails(restore.Request{}, "second.json: the object is damaged")
		}
		done := r.CheckRestore(restore.Request{Point: catalog.Point{Backup: "first"}}, older)
		if !strings.Contains(strings.Join(done.Unused, "; "), "second") {
			t.Errorf("not used: %q", done.Unused)
		}
	})

	// The checksum in the manifest does not match the keys.
	m.KeysSum = "1:0000000000000000"
	err := restore.VerifyBackup(t.Context(), r.Repository, m, t.TempDir())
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

// A failed attempt leaves no objects behind. A backup name belongs to one request ID: repeating that request returns
// the same backup, and other requests are rejected.
func TestRepeatedBackup(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a")
	client := cluster.KV("a")
	r := nodetest.NewRepository(t)
	req := cluster.BackupRequest("first")
	req.RequestID = "1"
	req.VerifyIn = t.TempDir()

	wantError := func(req backup.Request, want string, backups int, intercept func(io.Reader) io.Reader) {
		t.Helper()
		intercepted := catalog.Repository{Store: interceptedStore{r.Store, intercept}}
		_, err := backup.Create(nodetest.Context(t), intercepted, req)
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
	r.CheckRestoreFails(restore.Request{}, "has no backup")

	var first format.Manifest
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

// swappedSource reports the ID of one cluster, but sends the snapshot of another cluster.
type swappedSource struct {
	backup.Source
	other backup.Source
}

func (s swappedSource) Open(ctx context.Context, earlier []int64) (*backup.Snapshot, error) {
	if _, _, err := s.other.Identify(ctx); err != nil {
		return nil, err
	}
	return s.other.Open(ctx, earlier)
}

// The endpoint leads to a different cluster by the time the snapshot is requested.
func TestSnapshotOfAnotherCluster(t *testing.T) {
	t.Parallel()
	r := nodetest.NewRepository(t)
	source := swappedSource{
		Source: nodetest.StartCluster(t, nil, "a").BackupSource(),
		other:  nodetest.StartCluster(t, nil, "a").BackupSource(),
	}

	_, err := backup.Create(nodetest.Context(t), r.Repository, backup.Request{Name: "b", Source: source})
	if err == nil || !strings.Contains(err.Error(), "use the endpoints of one cluster") || len(r.Files("*")) > 0 {
		t.Errorf("%v; files %v", err, r.Files("*"))
	}
}

// After a volume rollback, the next backup starts a new branch, even without an archive. A restore prefers that backup
// to the backup of the abandoned history, whether or not the cluster has reached the old revision again.
func TestBackupAfterARollback(t *testing.T) {
	t.Parallel()
	for _, writes := range []int{1, 3, 5} {
		cluster := nodetest.StartCluster(t, nil, "a")
		r := nodetest.NewRepository(t)
		rollBack := cluster.SaveVolume("a")
		for range 3 {
			nodetest.Put(t, cluster.KV("a"), "k", "old")
		}
		r.MustCreate(cluster.BackupRequest("abandoned"))

		rollBack()
		for range writes {
			nodetest.Put(t, cluster.KV("a"), "k", "new")
		}
		created, err := backup.Create(nodetest.Context(t), r.Repository, cluster.BackupRequest("current"))
		if err != nil || !created.Diverged || created.Branch != 2 {
			t.Errorf("after %d writes: %+v, %v", writes, created, err)
		}
		r.CheckRestore(restore.Request{}, cluster.LeaderState())
	}
}

// The first backup with a new signing key continues the newest branch, not the abandoned first branch.
func TestNewSigningKeyAfterARollback(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a")
	r := nodetest.NewRepository(t)
	var reader format.Keys
	changeKey := func() {
		file, public := nodetest.NewSigningKey(t)
		nodetest.NoError(t, r.Keys.ReadSigningKey(file))
		reader.PublicKeys = append(reader.PublicKeys, public.PublicKeys...)
	}
	backUp := func(name string, writes int) {
		for range writes {
			nodetest.Put(t, cluster.KV("a"), "k", name)
		}
		r.MustCreate(cluster.BackupRequest(name))
	}

	changeKey()
	rollBack := cluster.SaveVolume("a")
	backUp("abandoned", 7)
	rollBack()
	backUp("first-key", 2)
	changeKey()
	backUp("second-key", 2)

	r.Keys = reader
	r.CheckRestore(restore.Request{}, cluster.LeaderState())
}

// If a snapshot is replaced by any other object, the restore reports damage, rather than a wrong key or a full disk.
func TestReplacedSnapshot(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a")
	other := nodetest.NewRepository(t)
	other.Keys = nodetest.NewBackupKeys(t)
	foreign, err := os.ReadFile(other.Location(other.MustCreate(cluster.BackupRequest("foreign"))))
	nodetest.NoError(t, err)

	r := nodetest.NewRepository(t)
	r.Keys = nodetest.NewBackupKeys(t)
	r.MustCreate(cluster.BackupRequest("older"))
	nodetest.WriteFile(t, r.Location(r.MustCreate(cluster.BackupRequest("replaced"))), foreign)

	done := r.CheckRestore(restore.Request{}, cluster.LeaderState())
	if !strings.Contains(done.Warnings[0], "the object is damaged") {
		t.Errorf("restored %+v, want a warning that the object is damaged", done)
	}
}

// backUpStopped backs up the data directory of a stopped member.
func backUpStopped(t *testing.T, r nodetest.Repository, name, dataDir string) {
	member, err := newcluster.OpenStopped(dataDir, t.TempDir())
	nodetest.NoError(t, err)
	defer member.Close()

	r.MustCreate(backup.Request{
		Name: name,
		Source: backup.StoreSource{
			Store:     member.Store,
			Cluster:   member.Identity.Cluster.String(),
			SortBytes: 1 << 20,
			StoppedAt: member.LastWrite,
		},
	})
}

// A backup of a volume from before a rollback must not count as the newest state just because its revision is higher.
func TestBackupOfAnAbandonedVolume(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a")
	r := nodetest.NewRepository(t)
	rollBack := cluster.SaveVolume("a")
	for range 4 {
		nodetest.Put(t, cluster.KV("a"), "k", "old")
	}
	nodetest.Expect(t, nil)(cluster.KV("a").Compact(t.Context(), &pb.CompactionRequest{Revision: 5, Physical: true}))
	nodetest.NoError(t, cluster.Member("a").Disk.Store.Flush())
	r.MustCreate(cluster.BackupRequest("old"))

	var abandoned string
	cluster.RestartWith("a", func(cfg *node.Config) { abandoned = nodetest.CopyDir(t, cfg.DataDir) })
	rollBack()
	nodetest.Put(t, cluster.KV("a"), "k", "new")
	r.MustCreate(cluster.BackupRequest("new"))

	backUpStopped(t, r, "abandoned", abandoned)
	r.CheckRestoreFails(restore.Request{}, "several histories")
}

// A stopped member can be backed up without a quorum. If the member has missed writes, its backup must not be mistaken
// for a rollback.
func TestBackupOfAStoppedMember(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a", "b", "c")
	r := nodetest.NewRepository(t)
	leader, follower := cluster.Leader(), cluster.Follower()
	nodetest.Put(t, cluster.KV(follower), "k", "on all")
	onAll := cluster.LeaderState()
	cluster.Stop(follower)
	nodetest.Put(t, cluster.KV(leader), "k", "on two")
	onTwo := cluster.LeaderState()
	cluster.StopLeaderLast()

	for _, name := range []string{leader, follower} {
		backUpStopped(t, r, name, cluster.Config(name).DataDir)
	}

	r.CheckRestore(restore.Request{}, onTwo)
	r.CheckRestore(restore.Request{Point: catalog.Point{Backup: follower}}, onAll)
}

// A cluster that was recovered from a surviving member succeeds the old cluster in the backup location.
func TestRecoveredClusterContinuesTheLineage(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a")
	r := nodetest.NewRepository(t)
	old := r.MustCreate(cluster.BackupRequest("old"))
	cluster.Stop("a")

	cfg := cluster.Config("a")
	survivor := newcluster.Survivor{DataDir: cfg.DataDir, PeerAddress: cfg.ListenPeer, Bump: newcluster.BumpByClock}
	nodetest.Expect(t, nil)(newcluster.FromSurvivor(survivor))
	cluster.Start(cfg)
	cluster.AwaitReady("a")
	nodetest.Put(t, cluster.KV("a"), "k", "recovered")
	r.MustCreate(cluster.BackupRequest("new"))

	r.CheckRestore(restore.Request{Point: catalog.Point{Cluster: old.ClusterID}}, cluster.LeaderState())
}

// laterSource pretends to be a cluster with version 9.1.
type laterSource struct{ backup.Source }

func (s laterSource) Open(ctx context.Context, earlier []int64) (*backup.Snapshot, error) {
	snapshot, err := s.Source.Open(ctx, earlier)
	if err == nil {
		snapshot.Version = 0x09_01
	}
	return snapshot, err
}

// This binary does not know the snapshot layout of a later release, so it cannot describe that layout in a manifest.
func TestBackupOfALaterRelease(t *testing.T) {
	t.Parallel()
	repository := nodetest.NewRepository(t)
	source := laterSource{nodetest.StartCluster(t, nil, "a").BackupSource()}

	_, err := backup.Create(nodetest.Context(t), repository.Repository, backup.Request{Name: "b", Source: source})
	if err == nil || !strings.Contains(err.Error(), "run Raftsman 9.1") {
		t.Error(err)
	}
	if files := repository.Files("*"); len(files) > 0 {
		t.Errorf("it has left %v", files)
	}
}
