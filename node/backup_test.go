package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"filippo.io/age"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"raftsman.dev/node/backup"
	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/store/kv"
)

// testRepository is a repository in a directory.
type testRepository struct {
	backup.Repository
	t   *testing.T
	dir string
}

func newTestRepository(t *testing.T) testRepository {
	r := testRepository{t: t, dir: filepath.Join(t.TempDir(), "repository")}
	var err error
	r.Store, err = objectstore.Open(r.dir)
	r.check(err)
	return r
}

func (r testRepository) check(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// newKeys returns a new pair of keys.
func (r testRepository) newKeys() backup.Keys {
	identity, err := age.GenerateX25519Identity()
	r.check(err)
	keys := backup.Keys{Recipients: []string{identity.Recipient().String()}, IdentityFile: filepath.Join(r.t.TempDir(), "identity")}
	r.check(os.WriteFile(keys.IdentityFile, []byte(identity.String()), 0o600))
	return keys
}

func (b *testCluster) backupRequest(name string) backup.Request {
	req := backup.Request{Name: name, BytesPerSecond: 64 << 20}
	for _, m := range b.members {
		req.Cluster.Endpoints = append(req.Cluster.Endpoints, "http://"+m.ClientAddress())
	}
	return req
}

func (r testRepository) create(req backup.Request) backup.Manifest {
	r.t.Helper()
	m, err := r.Create(testContext(r.t), req)
	r.check(err)
	return m
}

// files returns the objects in a directory of the only cluster.
func (r testRepository) files(dir string) []string {
	files, err := filepath.Glob(filepath.Join(r.dir, "*", dir, "*"))
	r.check(err)
	return files
}

func restoreTarget(cfg Config) newcluster.Target {
	return newcluster.Target{DataDir: cfg.DataDir, Name: cfg.Name, PeerAddress: cfg.ListenPeer}
}

// describeStore returns the keys with their metadata, the leases, the users and the roles.
func describeStore(t *testing.T, s *kv.Store) string {
	t.Helper()
	var text strings.Builder
	v := s.View()
	defer v.Close()
	err := errors.Join(
		v.CurrentFrom(nil, func(k kv.KeyValue) bool {
			fmt.Fprintf(&text, "%s=%s(c%d m%d v%d l%d) ", k.Key, k.Value, k.CreateRevision, k.ModRevision, k.Version, k.Lease)
			return true
		}),
		v.Leases(func(l kv.Lease) bool { fmt.Fprintf(&text, "lease %d for %d s ", l.ID, l.TTL); return true }),
	)
	if err != nil {
		t.Fatal(err)
	}
	for _, u := range s.Auth().Users() {
		fmt.Fprintf(&text, "user %s %s %v ", u.Name, u.Hash, u.Roles)
	}
	return fmt.Sprint(text.String(), s.Auth().Roles(), s.Auth().Enabled())
}

// leaderState describes the store of the leader, which has all acknowledged writes.
func (b *testCluster) leaderState() string {
	b.t.Helper()
	m := b.members[b.leader()]
	b.expect(nil)(nil, m.runner.Barrier(testContext(b.t)))
	return describeStore(b.t, m.disk.Store)
}

// wantState restores a member, and compares its store without starting it.
func (r testRepository) wantState(req backup.Restore, want string) backup.Restored {
	r.t.Helper()
	req.Target = newcluster.Target{DataDir: r.t.TempDir(), Name: "a", PeerAddress: "localhost:1"}
	done, err := r.Restore(testContext(r.t), req)
	r.check(err)
	store, err := kv.Open(filepath.Join(req.Target.DataDir, "store"), kv.Options{CacheSlots: 16})
	r.check(err)
	defer store.Close()
	if got := describeStore(r.t, store); got != want || int64(store.Revision()) != done.NewRevision {
		r.t.Errorf("%+v: revision %d of %+v\n have %s\n want %s", req.Point, store.Revision(), done, got, want)
	}
	return done
}

// wantFailure checks the error of a restore, and that no member starts afterwards.
func (r testRepository) wantFailure(req backup.Restore, want string) {
	r.t.Helper()
	b := newTestCluster(r.t)
	cfg := b.config("a")
	req.Target, cfg.Bootstrap = restoreTarget(cfg), true
	if done, err := r.Restore(testContext(r.t), req); err == nil || !strings.Contains(err.Error(), want) || done.NewRevision != 0 {
		r.t.Errorf("%+v, %v; want %q", done, err, want)
	}
	if m, err := Start(cfg); err == nil {
		b.members["a"] = m
		r.t.Errorf("a member starts after the error %q", want)
	}
}

// whileDamaged calls f while a file has a flipped bit, is truncated, and is missing.
func (r testRepository) whileDamaged(path string, f func(missing bool)) {
	r.t.Helper()
	good, err := os.ReadFile(path)
	r.check(err)
	flipped := slices.Clone(good)
	flipped[0] ^= 1
	for _, content := range [][]byte{flipped, good[:len(good)/2]} {
		r.check(os.WriteFile(path, content, 0o600))
		f(false)
	}
	r.check(os.Remove(path))
	f(true)
	r.check(os.WriteFile(path, good, 0o600))
}

// putLeased grants a lease and attaches a key to it.
func (b *testCluster) putLeased(at, key string, lease int64) {
	b.t.Helper()
	conn, ctx := b.dial(at), testContext(b.t)
	b.expect(nil)(pb.NewLeaseClient(conn).LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: lease, TTL: 1000 + lease}))
	b.expect(nil)(pb.NewKVClient(conn).Put(ctx, &pb.PutRequest{Key: []byte(key), Lease: lease}))
}

// wantCompactedAt checks that a member has a revision, and that no earlier one can be read.
func (b *testCluster) wantCompactedAt(at string, revision int64) {
	b.t.Helper()
	client, ctx := pb.NewKVClient(b.dial(at)), testContext(b.t)
	if r, err := client.Range(ctx, &pb.RangeRequest{Key: []byte("k")}); err != nil || r.Header.Revision != revision {
		b.t.Errorf("%v, %v; want revision %d", r, err, revision)
	}
	b.expect(rpctypes.ErrGRPCCompacted)(client.Range(ctx, &pb.RangeRequest{Key: []byte("k"), Revision: revision - 1}))
}

func TestBackupAndRestore(t *testing.T) {
	old, r := newTestCluster(t), newTestRepository(t)
	old.bootstrap(nil, "a", "b")
	put(t, pb.NewKVClient(old.dial("a")), "k", "v")
	old.putLeased("a", "leased", 7)
	req, want := old.backupRequest("first"), old.leaderState()
	req.VerifyIn = t.TempDir()
	m := r.create(req)
	if m.Member != "http://"+old.members[old.follower()].ClientAddress() || m.Revision != 3 || !m.Verified || !strings.HasPrefix(m.KeysSum, "2:") {
		t.Errorf("manifest %+v", m)
	}
	put(t, pb.NewKVClient(old.dial("a")), "later", "v")

	b := newTestCluster(t)
	cfg := b.config("a")
	restore := backup.Restore{Target: restoreTarget(cfg)}
	restore.Target.Cluster = 9
	first, err := r.Restore(t.Context(), restore)
	if err != nil || first.Revision != 3 || first.NewRevision < 3+backup.DefaultBump {
		t.Fatalf("%+v, %v", first, err)
	}
	b.expect(datadir.ErrImported)(newTestRepository(t).Restore(t.Context(), restore)) // although that repository is empty
	b.start(cfg)
	b.awaitReady("a")
	b.wantCompactedAt("a", first.NewRevision)
	if got := b.leaderState(); got != want {
		t.Errorf("\n have %s\n want %s", got, want)
	}
	b.expect(nil)(pb.NewLeaseClient(b.dial("a")).LeaseRevoke(t.Context(), &pb.LeaseRevokeRequest{ID: 7}))
	b.awaitCount("a", 1)

	if second := r.wantState(backup.Restore{}, want); second.NewRevision <= int64(b.members["a"].disk.Store.Revision()) {
		t.Errorf("the second restore begins at revision %d, the first one at %d", second.NewRevision, first.NewRevision)
	}
	if done := r.wantState(backup.Restore{KeepRevision: true}, want); done.NewRevision != 3 {
		t.Errorf("with KeepRevision: %+v", done)
	}
	r.wantState(backup.Restore{File: m.ClusterID + "/data/" + m.Data}, want)
	r.wantFailure(backup.Restore{File: "none.db"}, "has no file")
	r.create(b.backupRequest("first"))
	r.wantFailure(backup.Restore{}, "several clusters")
	r.wantState(backup.Restore{Point: backup.Point{Cluster: m.ClusterID}}, want)
}

func TestEncryptedBackup(t *testing.T) {
	b, r := newAuthCluster(t, nil, "a"), newTestRepository(t)
	r.Keys = r.newKeys()
	req := b.backupRequest("first")
	if _, err := r.Create(t.Context(), req); err == nil {
		t.Error("a backup has succeeded without a user")
	}
	req.Cluster.User, req.Cluster.Password, req.VerifyIn = "root", testPassword, t.TempDir()
	r.create(req)
	r.wantState(backup.Restore{}, b.leaderState())
	r.Keys = r.newKeys()
	r.wantFailure(backup.Restore{}, "encrypted to other keys")
	r.Keys = backup.Keys{}
	r.wantFailure(backup.Restore{}, "set the private key")
}

func TestDamagedBackup(t *testing.T) {
	b, c := single(t, nil)
	r, older := newTestRepository(t), b.leaderState()
	r.create(b.backupRequest("first"))
	put(t, c.kv, "k", "v")
	m := r.create(b.backupRequest("second"))
	r.whileDamaged(r.Location(m), func(missing bool) {
		want := map[bool]string{false: "the object is damaged", true: "the object is missing"}[missing]
		r.wantFailure(backup.Restore{}, want)
		if err := r.Verify(t.Context(), m, t.TempDir()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("verify: %v, want %q", err, want)
		}
	})
	r.whileDamaged(r.files("backups")[1], func(missing bool) {
		if r.wantFailure(backup.Restore{Point: backup.Point{Backup: "second"}}, "does not have"); !missing {
			r.wantFailure(backup.Restore{}, "second.json, is damaged")
			r.wantState(backup.Restore{Point: backup.Point{Backup: "first"}}, older)
		}
	})
	m.KeysSum = "1:0000000000000000"
	if err := r.Verify(t.Context(), m, t.TempDir()); err == nil || !strings.Contains(err.Error(), "do not use this backup") {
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
	b, c := single(t, nil)
	r, req := newTestRepository(t), b.backupRequest("first")
	req.RequestID, req.VerifyIn = "1", t.TempDir()
	wantError := func(req backup.Request, want string, backups int, intercept func(io.Reader) io.Reader) {
		t.Helper()
		_, err := backup.Repository{Store: interceptedStore{r.Store, intercept}}.Create(testContext(t), req)
		if err == nil || !strings.Contains(err.Error(), want) || len(r.files("data")) != backups || len(r.files("backups")) != backups {
			t.Errorf("%v, want %q; files %v", err, want, r.files("*"))
		}
	}
	wantError(req, "disconnected", 0, func(in io.Reader) io.Reader {
		return io.MultiReader(io.LimitReader(in, 10), iotest.ErrReader(errors.New("disconnected")))
	})
	wantError(req, "the object is damaged", 0, func(in io.Reader) io.Reader { return io.MultiReader(in, strings.NewReader("x")) })
	r.wantFailure(backup.Restore{}, "has no backup")

	var first backup.Manifest
	other := b.backupRequest("first")
	wantError(other, "choose another name", 1, func(in io.Reader) io.Reader { first = r.create(req); return in }) // concurrently
	wantError(other, "choose another name", 1, nil)
	put(t, c.kv, "k", "v")
	if again := r.create(req); again.Data != first.Data || again.Revision != first.Revision {
		t.Errorf("%+v, then %+v", first, again)
	}
}
