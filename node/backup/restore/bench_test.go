package restore_test

import (
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"raftsman.dev/node/backup"
	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/etcdfile"
	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/backup/restore"
	"raftsman.dev/node/disk/extsort"
	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/nodetest/errtest"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/kv"
)

var benchKeys = flag.Int("keys", 100_000, "number of keys in the benchmarks")

// smallKeys returns a state with values of 256 random bytes, which were written in random key order.
func smallKeys(count int) kv.Contents {
	const keysPerRevision = 64

	versions := func(yield func(kv.KeyValue, error) bool) {
		random := rand.NewChaCha8([32]byte{})
		for i, number := range rand.New(random).Perm(count) {
			revision := kv.Revision(2 + i/keysPerRevision)
			v := kv.KeyValue{
				Key:            fmt.Appendf(nil, "bench/%08d", number),
				Value:          make([]byte, 256),
				CreateRevision: revision,
				ModRevision:    revision,
				Version:        1,
			}
			_, _ = random.Read(v.Value) // never fails
			if !yield(v, nil) {
				return
			}
		}
	}
	return kv.Contents{Revision: kv.Revision(2 + count/keysPerRevision), Auth: auth.New(), Versions: versions}
}

// sortingOf returns the resources with which a large member sorts.
func sortingOf(b *testing.B) extsort.Resources {
	return extsort.Resources{MemoryBytes: 64 << 20, Scratch: &extsort.Scratch{FS: vfs.OS(), Dir: b.TempDir()}}
}

// exportTo writes a snapshot file of the store.
func exportTo(b *testing.B, out io.Writer, store *kv.Store) {
	view := store.View()
	defer view.Close()

	export, err := etcdfile.NewExport(view, sortingOf(b), func(int) error { return b.Context().Err() })
	errtest.Must(b, err)
	sum, err := export.Write(out)
	errtest.Must(b, err)
	_, err = out.Write(sum)
	errtest.Must(b, err)
}

// backUp backs the store up to a new directory.
func backUp(b *testing.B, store *kv.Store) (repository catalog.Repository, dir string) {
	dir = b.TempDir()
	objects, err := objectstore.Open(dir)
	errtest.Must(b, err)
	repository = catalog.Repository{Store: objects}

	sorting := sortingOf(b)
	source := backup.StoreSource{
		Store:     store,
		Cluster:   "0123456789abcdef",
		SortBytes: sorting.MemoryBytes,
		Scratch:   sorting.Scratch,
		StoppedAt: time.Now(),
	}
	_, err = backup.Create(b.Context(), repository, backup.Request{Source: source, Name: "bench"})
	errtest.Must(b, err)
	return repository, dir
}

// BenchmarkSmallKeys saves many small keys as a snapshot file and as a backup, and loads both.
func BenchmarkSmallKeys(b *testing.B) {
	store, err := kv.Open(b.TempDir(), kv.Options{})
	errtest.Must(b, err)
	defer store.Close()

	contents := smallKeys(*benchKeys)
	sorting := kv.Sorting{Resources: sortingOf(b), HasRoom: func(int64) bool { return true }}
	loader, err := store.LoadWith(contents, kv.Applied{Index: 1, Term: 1}, sorting)
	errtest.Must(b, err)
	defer loader.Close()
	errtest.Must(b, loader.Finish(kv.Completion{Auth: contents.Auth}))

	file, err := os.Create(filepath.Join(b.TempDir(), "snapshot.db"))
	errtest.Must(b, err)
	exportTo(b, file, store)
	errtest.Must(b, file.Close())

	b.Run("export", func(b *testing.B) {
		for b.Loop() {
			exportTo(b, io.Discard, store)
		}
	})
	b.Run("import", func(b *testing.B) {
		for b.Loop() {
			target := newcluster.Target{DataDir: b.TempDir(), Name: "a", PeerAddress: "localhost:2380"}
			_, err := restore.ImportFile(b.Context(), restore.Import{Path: file.Name(), Target: target})
			errtest.Must(b, err)
			errtest.Must(b, os.RemoveAll(target.DataDir))
		}
	})
	b.Run("backup", func(b *testing.B) {
		for b.Loop() {
			_, dir := backUp(b, store)
			errtest.Must(b, os.RemoveAll(dir))
		}
	})
	b.Run("verify", func(b *testing.B) {
		repository, _ := backUp(b, store)
		for b.Loop() {
			_, err := restore.Verify(b.Context(), repository, catalog.Point{}, b.TempDir())
			errtest.Must(b, err)
		}
	})
}
