package nodetest

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"filippo.io/age"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"raftsman.dev/api/pki"
	"raftsman.dev/node"
	"raftsman.dev/node/backup"
	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/backup/restore"
	"raftsman.dev/node/config"
	"raftsman.dev/node/store/engine/memory"
	"raftsman.dev/node/store/kv"
)

// Repository is a backup repository in a temporary directory.
type Repository struct {
	catalog.Repository
	Dir string
	t   testing.TB
}

// NewRepository returns an empty repository without encryption.
func NewRepository(t testing.TB) Repository {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "repository")
	store, err := objectstore.Open(dir)
	NoError(t, err)
	return Repository{Repository: catalog.Repository{Store: store}, Dir: dir, t: t}
}

// NewBackupKeys generates an encryption key pair for Repository.Keys.
func NewBackupKeys(t testing.TB) format.Keys {
	t.Helper()
	identity, err := age.GenerateHybridIdentity()
	NoError(t, err)

	file := filepath.Join(t.TempDir(), "identity")
	WriteFile(t, file, []byte(identity.String()))
	return format.Keys{Recipients: []string{identity.Recipient().String()}, IdentityFile: file}
}

// NewSigningKey generates a signing key. It returns the path of the private key file, and a Keys value that holds only
// the public key.
func NewSigningKey(t testing.TB) (file string, public format.Keys) {
	t.Helper()
	privatePEM, _, err := pki.NewSigningKey()
	NoError(t, err)

	file = filepath.Join(t.TempDir(), "signing.key")
	WriteFile(t, file, privatePEM)
	NoError(t, public.ReadPublicKeys(file))
	return file, public
}

// BackupRequest returns a request for a backup with the given name, taken from the running members without TLS.
func (c *Cluster) BackupRequest(name string) backup.Request {
	return backup.Request{Name: name, Source: c.BackupSource()}
}

// BackupSource returns a backup source that connects to the running members without TLS.
func (c *Cluster) BackupSource() *backup.ClusterSource {
	source := &backup.ClusterSource{BytesPerSecond: 64 << 20}
	for _, m := range c.members {
		source.Endpoints = append(source.Endpoints, "http://"+m.ClientAddress())
	}
	return source
}

// RootBackupRequest is like BackupRequest, but authenticates as root.
func (c *Cluster) RootBackupRequest(name string) backup.Request {
	source := c.BackupSource()
	source.User = "root"
	source.Password = Password
	return backup.Request{Name: name, Source: source}
}

// MustCreate creates a backup.
func (r Repository) MustCreate(req backup.Request) format.Manifest {
	r.t.Helper()
	created, err := backup.Create(Context(r.t), r.Repository, req)
	NoError(r.t, err)
	return created.Manifest
}

// Files returns the paths of the objects in one directory of the repository, such as "backups". The repository must
// hold only one cluster.
func (r Repository) Files(dir string) []string {
	r.t.Helper()
	files, err := filepath.Glob(filepath.Join(r.Dir, "*", dir, "*"))
	NoError(r.t, err)
	return files
}

// CheckRestore restores into a new directory, and checks that DescribeStore returns want for the restored store.
func (r Repository) CheckRestore(req restore.Request, want string) restore.Result {
	r.t.Helper()
	req.Target = newcluster.Target{DataDir: r.t.TempDir(), Name: "a", PeerAddress: "localhost:1"}
	done, err := restore.Run(Context(r.t), r.Repository, req)
	NoError(r.t, err)

	store, err := kv.Open(filepath.Join(req.Target.DataDir, "member", "store"), kv.Options{CacheSlots: 16})
	NoError(r.t, err)
	defer store.Close()

	if got := DescribeStore(r.t, store); got != want {
		r.t.Errorf("restore to %+v: wrong state\n got  %s\n want %s", req.Point, got, want)
	}
	if got := int64(store.Revision()); got != done.NewRevision {
		r.t.Errorf("restore to %+v: store revision = %d, want the reported %d", req.Point, got, done.NewRevision)
	}
	return done
}

// CheckRestoreFails checks that the restore fails with an error that contains text, and that no member can start on the
// partially restored directory.
func (r Repository) CheckRestoreFails(req restore.Request, text string) {
	r.t.Helper()
	cluster := NewCluster(r.t)
	cfg := cluster.NewConfig("a")
	cfg.InitialCluster = config.Alone(cfg.Name)
	req.Target = RestoreTarget(cfg)

	done, err := restore.Run(Context(r.t), r.Repository, req)
	if err == nil || !strings.Contains(err.Error(), text) {
		r.t.Errorf("restore: error = %v, want one that contains %q", err, text)
	}
	if done.NewRevision != 0 {
		r.t.Errorf("failed restore: NewRevision = %d, want 0", done.NewRevision)
	}
	if _, err := cluster.TryStart(cfg); err == nil {
		r.t.Errorf("a member started after the restore failed with %q, want the start to fail", text)
	}
}

// MemoryLoader is a restore.Loader that restores into an in-memory store. The store accepts client commands afterwards.
type MemoryLoader struct {
	*kv.Loader
	Store *kv.Store
	// OnChange becomes kv.Options.OnChange of the store that Load creates.
	OnChange func(kv.Changes)
}

// NewMemoryLoader returns a loader with an empty store.
func NewMemoryLoader(t testing.TB) *MemoryLoader {
	t.Helper()
	l := &MemoryLoader{}
	NoError(t, l.openStore())
	return l
}

func (l *MemoryLoader) openStore() (err error) {
	l.Store, err = kv.Open("store", kv.Options{Engine: memory.New(), CacheSlots: 16, OnChange: l.OnChange})
	return err
}

// Load implements restore.Loader. It replaces the Store.
func (l *MemoryLoader) Load(c kv.Contents) (err error) {
	if err := l.openStore(); err != nil {
		return err
	}
	l.Loader, err = l.Store.Load(c, kv.Applied{Index: 1, Term: 1})
	return err
}

// Finish implements restore.Loader.
func (l *MemoryLoader) Finish(c kv.Completion) error {
	defer l.Close()
	c.Open = true
	return l.Loader.Finish(c)
}

// WhileDamaged calls f three times: with a bit of the file flipped, with the file truncated, and with the file missing.
// It then restores the file.
func WhileDamaged(t testing.TB, path string, f func(missing bool)) {
	t.Helper()
	good, err := os.ReadFile(path)
	NoError(t, err)

	flipped := slices.Clone(good)
	flipped[0] ^= 1
	for _, content := range [][]byte{flipped, good[:len(good)/2]} {
		WriteFile(t, path, content)
		f(false)
	}

	NoError(t, os.Remove(path))
	f(true)
	WriteFile(t, path, good)
}

// RestoreTarget returns a restore or import target on which a member can then start with cfg.
func RestoreTarget(cfg node.Config) newcluster.Target {
	return newcluster.Target{DataDir: cfg.DataDir, Name: cfg.Name, PeerAddress: cfg.ListenPeer}
}

// DescribeStore formats the store's keys with their metadata, and its leases, users and roles, so that stores can be
// compared.
func DescribeStore(t testing.TB, store *kv.Store) string {
	t.Helper()
	var text strings.Builder
	view := store.View()
	defer view.Close()

	NoError(t, view.CurrentFrom(nil, func(k kv.KeyValue) bool {
		fmt.Fprintf(&text, "%s=%s(c%d m%d v%d l%d) ",
			k.Key, k.Value, k.CreateRevision, k.ModRevision, k.Version, k.Lease)
		return true
	}))
	NoError(t, view.Leases(func(l kv.Lease) bool {
		fmt.Fprintf(&text, "lease %d for %d s ", l.ID, l.TTL)
		return true
	}))
	for _, u := range store.Auth().Users() {
		fmt.Fprintf(&text, "user %s %s %v ", u.Name, u.Hash, u.Roles)
	}
	return fmt.Sprint(text.String(), store.Auth().Roles(), store.Auth().Enabled())
}

// LeaderState returns DescribeStore for the leader's store, including all acknowledged writes.
func (c *Cluster) LeaderState() string {
	c.t.Helper()
	leader := c.Member(c.Leader())
	NoError(c.t, leader.Runner.Barrier(Context(c.t)))
	return DescribeStore(c.t, leader.Disk.Store)
}

// SaveVolume stops the only member of a cluster, copies its data directory, and starts it again. The returned function
// restarts the member on that copy.
func (c *Cluster) SaveVolume(name string) (rollBack func()) {
	c.t.Helper()
	var saved string
	c.RestartWith(name, func(cfg *node.Config) { saved = CopyDir(c.t, cfg.DataDir) })

	return func() {
		c.t.Helper()
		c.RestartWith(name, func(cfg *node.Config) {
			ReplaceDir(c.t, cfg.DataDir, saved)
			cfg.Moved = true // the copy is a different directory
		})
	}
}

// CheckCompactedAt checks that the named member is at the given revision and that all earlier revisions are compacted,
// as they are after a restore.
func (c *Cluster) CheckCompactedAt(name string, revision int64) {
	c.t.Helper()
	client := c.KV(name)
	ctx := Context(c.t)

	r, err := client.Range(ctx, &pb.RangeRequest{Key: []byte("k")})
	if err != nil || r.Header.Revision != revision {
		c.t.Errorf("Range on %s = %v, %v; want revision %d", name, r, err, revision)
	}

	earlier := &pb.RangeRequest{Key: []byte("k"), Revision: revision - 1}
	Expect(c.t, rpctypes.ErrGRPCCompacted)(client.Range(ctx, earlier))
}
