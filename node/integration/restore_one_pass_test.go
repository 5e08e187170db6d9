package integration

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/node/backup/etcdfile"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/backup/restore"
	"raftsman.dev/node/config"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/store/kv"
)

// A restore loads the keys while it downloads the snapshot, so it learns only at the end whether the checksum matches.
// These tests check that nothing of a forged or damaged snapshot survives.

// createLargeBackup returns a repository with one backup, and the state in that backup. The backup has several
// megabytes, so a restore has already committed many keys when it reaches the checksum.
func createLargeBackup(t *testing.T) (r nodetest.Repository, m format.Manifest, state string) {
	t.Helper()
	cluster := nodetest.StartCluster(t, nil, "a")
	client := cluster.KV("a")
	for i := range 40 {
		nodetest.Put(t, client, fmt.Sprint("genuine/", i), strings.Repeat(rand.Text(), 4000))
	}

	r = nodetest.NewRepository(t)
	return r, r.MustCreate(cluster.BackupRequest("first")), cluster.LeaderState()
}

// snapshotOfBackup returns the snapshot file of a backup, without compression.
func snapshotOfBackup(t *testing.T, r nodetest.Repository, m format.Manifest) (snapshot []byte) {
	t.Helper()
	stored, err := os.ReadFile(r.Location(m))
	nodetest.NoError(t, err)

	nodetest.NoError(t, r.Keys.Decode(m.Data, bytes.NewReader(stored), func(in io.Reader) (err error) {
		snapshot, err = io.ReadAll(in)
		return err
	}))
	return snapshot
}

// forgeBackup returns an object with a valid snapshot that has the revision of the backup m, but different keys.
func forgeBackup(t *testing.T, r nodetest.Repository, m format.Manifest) []byte {
	t.Helper()
	snapshot := snapshotOfBackup(t, r, m)
	pages := bytes.ReplaceAll(snapshot[:len(snapshot)-sha256.Size], []byte("genuine/"), []byte("forged!/"))
	sum := sha256.Sum256(pages)

	var object bytes.Buffer
	nodetest.NoError(t, r.Keys.Encode(&object, func(out io.Writer) error {
		_, err := out.Write(append(pages, sum[:]...))
		return err
	}))
	return object.Bytes()
}

// observedStore counts the downloads of one object. If it has a replacement, it behaves like a versioned bucket in
// which that object was overwritten.
type observedStore struct {
	objectstore.Store
	object      string
	replacement []byte
	downloads   int
}

func (s *observedStore) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	if name != s.object {
		return s.Store.Get(ctx, name)
	}

	s.downloads++
	if s.replacement != nil {
		return io.NopCloser(bytes.NewReader(s.replacement)), nil
	}
	return s.Store.Get(ctx, name)
}

func (s *observedStore) GetOriginal(ctx context.Context, name string) (io.ReadCloser, error) {
	return s.Store.Get(ctx, name)
}

func TestRestoreDownloadsTheSnapshotOnce(t *testing.T) {
	t.Parallel()
	r, m, state := createLargeBackup(t)
	store := &observedStore{Store: r.Store, object: m.DataPath()}
	r.Store = store

	for name, req := range map[string]restore.Request{"backup": {}, "file": {File: m.DataPath()}} {
		store.downloads = 0
		r.CheckRestore(req, state)
		if store.downloads != 1 {
			t.Errorf("restore of a %s: %d downloads of the snapshot, want 1", name, store.downloads)
		}
	}
}

// The forged snapshot is valid in itself, so only the checksum in the backup manifest reveals it, after all keys have
// been loaded.
func TestNoMemberStartsOnAForgedBackup(t *testing.T) {
	t.Parallel()
	r, m, _ := createLargeBackup(t)

	nodetest.WriteFile(t, r.Location(m), forgeBackup(t, r, m))
	r.CheckRestoreFails(restore.Request{}, "but the manifest specifies")
}

// The restore first loads the forged version of the object, and then falls back to the original version. No forged key
// may remain.
func TestRestoreDiscardsTheKeysOfAForgedBackup(t *testing.T) {
	t.Parallel()
	r, m, state := createLargeBackup(t)

	r.Store = &observedStore{Store: r.Store, object: m.DataPath(), replacement: forgeBackup(t, r, m)}
	r.CheckRestore(restore.Request{}, state)
}

// The manifest limits the memory that reading a snapshot may use. Otherwise a forged object could get the restore
// OOM-killed before it falls back to an intact backup.
func TestManifestBoundsTheMemoryForASnapshot(t *testing.T) {
	t.Parallel()
	for name, grow := range map[string]func(*nodetest.Cluster){
		"a large value": func(c *nodetest.Cluster) { nodetest.Put(t, c.KV("a"), "k", strings.Repeat("v", 1<<20)) },
		"another lease": func(c *nodetest.Cluster) {
			leases := pb.NewLeaseClient(c.Dial("a"))
			nodetest.Expect(t, nil)(leases.LeaseGrant(t.Context(), &pb.LeaseGrantRequest{TTL: 600}))
		},
	} {
		cluster := nodetest.StartCluster(t, nil, "a")
		r := nodetest.NewRepository(t)
		small := r.MustCreate(cluster.BackupRequest("small"))
		grow(cluster)
		large := r.MustCreate(cluster.BackupRequest("large"))
		nodetest.NoError(t, restore.VerifyBackup(t.Context(), r.Repository, large, t.TempDir()))

		// With the bounds of the small backup in its manifest, the large snapshot must be rejected.
		large.Bounds = small.Bounds
		err := restore.VerifyBackup(t.Context(), r.Repository, large, t.TempDir())
		if !errors.Is(err, format.ErrDamaged) {
			t.Errorf("%s beyond the bounds: got %v, want %v", name, err, format.ErrDamaged)
		}
	}
}

// A restore that falls back to another snapshot calls Load again. That must discard the keys of the first attempt, even
// if they are already on disk.
func TestSecondLoadDiscardsFlushedKeys(t *testing.T) {
	t.Parallel()
	contentsWith := func(key string) kv.Contents {
		v := kv.KeyValue{Key: []byte(key), CreateRevision: 2, ModRevision: 2, Version: 1}
		return kv.Contents{Revision: 2, Versions: func(yield func(kv.KeyValue, error) bool) { yield(v, nil) }}
	}

	target := newcluster.Target{DataDir: t.TempDir(), Name: "a", PeerAddress: "localhost:1"}
	nodetest.Expect(t, nil)(newcluster.Import(target, func(in *newcluster.Importer) error {
		nodetest.NoError(t, in.Load(contentsWith("forged")))
		nodetest.NoError(t, in.Commit())
		nodetest.NoError(t, in.Store.Flush())

		nodetest.NoError(t, in.Load(contentsWith("genuine")))
		nodetest.NoError(t, in.Finish(kv.Completion{Auth: in.Store.Auth()}))

		// This is the format of DescribeStore: one key with its revisions, no roles, and authentication disabled.
		if got, want := nodetest.DescribeStore(t, in.Store), "genuine=(c2 m2 v1 l0) [] false"; got != want {
			t.Errorf("the store has %q, want %q", got, want)
		}
		return nil
	}))
}

func TestImportCanBeRepeatedAfterADamagedFile(t *testing.T) {
	t.Parallel()
	r, m, state := createLargeBackup(t)
	intact := snapshotOfBackup(t, r, m)
	withoutChecksum := intact[:len(intact)-sha256.Size]

	cluster := nodetest.NewCluster(t)
	cfg := cluster.NewConfig("a")
	cfg.InitialCluster = config.Alone(cfg.Name)
	req := restore.Import{Path: filepath.Join(t.TempDir(), "snapshot.db"), Target: nodetest.RestoreTarget(cfg)}

	for want, file := range map[error][]byte{
		etcdfile.ErrInvalid:    bytes.Replace(intact, []byte("genuine/39"), []byte("damaged/39"), 1),
		etcdfile.ErrNoChecksum: withoutChecksum,
	} {
		nodetest.WriteFile(t, req.Path, file)
		if _, err := restore.ImportFile(t.Context(), req); !errors.Is(err, want) {
			t.Fatalf("import: got %v, want %v", err, want)
		}
		if _, err := cluster.TryStart(cfg); err == nil {
			t.Fatalf("a member has started after the error %q, want no start", want)
		}
	}

	nodetest.WriteFile(t, req.Path, withoutChecksum)
	req.SkipHashCheck = true
	nodetest.Expect(t, nil)(restore.ImportFile(t.Context(), req))

	cluster.Start(cfg)
	if got := cluster.LeaderState(); got != state {
		t.Errorf("the imported state differs from the backup: it has %d bytes, want %d", len(got), len(state))
	}
}

// importFromPipe imports a file that arrives through a pipe.
func importFromPipe(t *testing.T, cfg config.Config, file []byte) error {
	t.Helper()
	in, out, err := os.Pipe()
	nodetest.NoError(t, err)
	defer in.Close()

	go func() {
		defer out.Close()
		_, _ = out.Write(file) // an import that fails does not read it all
	}()

	req := restore.Import{Path: fmt.Sprint("/dev/fd/", in.Fd()), Target: nodetest.RestoreTarget(cfg)}
	_, err = restore.ImportFile(t.Context(), req)
	return err
}

// A pipe can be read only once, from start to end. That works for the layout in which Raftsman writes snapshots, but
// not for the files of other programs, such as etcd.
func TestImportReadsOnlyOurOwnSnapshotsFromAPipe(t *testing.T) {
	t.Parallel()
	r, m, state := createLargeBackup(t)
	own := snapshotOfBackup(t, r, m)
	other := bytes.Clone(own)
	other[100]++ // in the unused part of the first meta page

	cluster := nodetest.NewCluster(t)
	cfg := cluster.NewConfig("a")
	cfg.InitialCluster = config.Alone(cfg.Name)

	const want = "save it to a file"
	if err := importFromPipe(t, cfg, other); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("import of another program's file: got %v, want an error with %q", err, want)
	}

	nodetest.NoError(t, importFromPipe(t, cfg, own))
	cluster.Start(cfg)
	if got := cluster.LeaderState(); got != state {
		t.Errorf("the imported state differs from the backup: it has %d bytes, want %d", len(got), len(state))
	}
}
