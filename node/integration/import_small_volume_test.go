//go:build root

package integration

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"raftsman.dev/node"
	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/store/limit"
)

// An import writes the store of a new member from a snapshot (Load), and may then replay later changes (Replay), as a
// restore or a migration does. These tests run imports on volumes that are barely large enough, or too small.

// An import that does not fit stops before the volume is full, and frees the space that it has used.
func TestImportStopsBeforeVolumeIsFull(t *testing.T) {
	t.Parallel()
	volume := nodetest.MountVolume(t, 128)
	cfg := nodetest.NewCluster(t).NewConfig("a")
	cfg.DataDir = filepath.Join(volume.Dir, "data")

	// Import about 250 MiB into 128 MiB.
	random := rand.NewChaCha8([32]byte{})
	err := importContents(cfg, kv.Contents{
		Revision: 1000,
		Versions: func(yield func(kv.KeyValue, error) bool) {
			for i := kv.Revision(2); i < 1000; i++ {
				value := make([]byte, 256<<10)
				_, _ = random.Read(value) // cannot fail

				version := kv.KeyValue{
					Key:            fmt.Append(nil, i),
					Value:          value,
					CreateRevision: i,
					ModRevision:    i,
					Version:        1,
				}
				if !yield(version, nil) {
					return
				}
			}
		},
	})

	if !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("import: error = %v, want ENOSPC", err)
	}
	checkErrorContains(t, "import", err, "use a larger volume")
	if free, _, _ := vfs.OS().Free(cfg.DataDir); free < 127<<20 {
		t.Errorf("%d bytes are free after the failed import, want at least 127 MiB", free)
	}

	// No member starts on what is left.
	nodetest.Expect(t, datadir.ErrForeign)(node.Start(cfg))
}

// With keys of the maximum length, the store's manifest is larger than the space that the import keeps free. The store
// would wait forever for the space to rewrite the manifest, so the import must fail instead.
func TestImportOfLongKeysFailsInsteadOfWaiting(t *testing.T) {
	t.Parallel()
	const volumeMiB, keys = 64, 12_000
	volume := nodetest.MountVolume(t, volumeMiB)
	cfg := nodetest.NewCluster(t).NewConfig("a")
	cfg.DataDir = filepath.Join(volume.Dir, "data")

	random := rand.NewChaCha8([32]byte{})
	versions := func(yield func(kv.KeyValue, error) bool) {
		for i := kv.Revision(1); i <= keys; i++ {
			key := make([]byte, limit.KeyBytes)
			_, _ = random.Read(key) // cannot fail
			if !yield(kv.KeyValue{Key: key, CreateRevision: i, ModRevision: i, Version: 1}, nil) {
				return
			}
		}
	}

	err := importContents(cfg, kv.Contents{Revision: keys, Versions: versions})
	if !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("import: got %v, want %v", err, syscall.ENOSPC)
	}
}

// An import that was killed after it had filled the volume must not block the next import.
func TestImportReplacesFailedImportThatFilledTheVolume(t *testing.T) {
	t.Parallel()
	volume := nodetest.MountVolume(t, 64)
	cfg := nodetest.NewCluster(t).NewConfig("a")
	cfg.DataDir = filepath.Join(volume.Dir, "data")

	killed, err := datadir.BeginImport(vfs.OS(), cfg.DataDir, cfg.Name, 1)
	nodetest.NoError(t, err)
	err = os.WriteFile(filepath.Join(killed.Scratch(), "download"), make([]byte, 64<<20), 0o600)
	if !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("fill the volume: got %v, want %v", err, syscall.ENOSPC)
	}
	nodetest.NoError(t, killed.Close())

	empty := kv.Contents{Revision: 1, Versions: func(func(kv.KeyValue, error) bool) {}}
	empty.Auth = auth.New()
	nodetest.NoError(t, importContents(cfg, empty))
}

// A migration keeps the revision history only as long as the volume has room for it.
func TestImportDropsHistoryOnlyWhenSpaceRunsOut(t *testing.T) {
	t.Parallel()
	const volumeMiB, valueBytes = 64, 1 << 20
	volume := nodetest.MountVolume(t, volumeMiB)
	target := newcluster.Target{DataDir: filepath.Join(volume.Dir, "data"), Name: "a", PeerAddress: "localhost:1"}
	value := nodetest.Incompressible(valueBytes)

	nodetest.Expect(t, nil)(newcluster.Import(target, func(in *newcluster.Importer) error {
		nodetest.NoError(t, in.Load(kv.Contents{Revision: 1, Versions: func(func(kv.KeyValue, error) bool) {}}))

		// Overwrite one key with twice the volume's size. The first three quarters of the volume must keep their
		// history.
		for version := int64(1); version <= 2*volumeMiB; version++ {
			nodetest.NoError(t, in.Replay(kv.KeyValue{
				Key:            []byte("k"),
				Value:          value,
				CreateRevision: 2,
				ModRevision:    kv.Revision(1 + version),
				Version:        version,
			}))
			nodetest.NoError(t, in.Commit())

			if version <= volumeMiB*3/4 && in.Store.Compacted() > 1 {
				t.Fatalf("the history was compacted after %d MiB, want it kept up to %d MiB", version, volumeMiB*3/4)
			}
		}
		return in.Finish(kv.Completion{Auth: in.Store.Auth()})
	}))
}

// The store is as large as a member's store can be on this volume, and the replayed events overwrite random keys. The
// replay must still fit.
func TestReplayOnAFullVolume(t *testing.T) {
	t.Parallel()
	const volumeMiB, storeBytes = 64, 50 << 20
	for _, valueBytes := range []int{400, 10 << 10} {
		volume := nodetest.MountVolume(t, volumeMiB)
		target := newcluster.Target{DataDir: filepath.Join(volume.Dir, "data"), Name: "a", PeerAddress: "localhost:1"}
		random := rand.NewChaCha8([32]byte{})

		// versions holds the current version of each key, and put returns a key's next version.
		const rowBytes = 40 // the overhead of a row, without its value
		versions := make([]int64, storeBytes/(valueBytes+rowBytes))
		revision := kv.Revision(1)
		put := func(key int) kv.KeyValue {
			value := make([]byte, valueBytes)
			_, _ = random.Read(value) // cannot fail
			revision++
			versions[key]++
			return kv.KeyValue{
				Key:            fmt.Appendf(nil, "%08x", uint32(key)*2654435761), // not in the order of revisions
				Value:          value,
				CreateRevision: kv.Revision(2 + key),
				ModRevision:    revision,
				Version:        versions[key],
			}
		}
		contents := kv.Contents{
			Revision: kv.Revision(1 + len(versions)),
			Versions: func(yield func(kv.KeyValue, error) bool) {
				for key := 0; key < len(versions) && yield(put(key), nil); key++ {
				}
			},
		}

		nodetest.Expect(t, nil)(newcluster.Import(target, func(in *newcluster.Importer) error {
			nodetest.NoError(t, in.Load(contents))
			const deltas, deltaBytes = 16, 512 << 10
			for range deltas {
				for range deltaBytes / valueBytes {
					nodetest.NoError(t, in.Replay(put(int(random.Uint64()%uint64(len(versions))))))
				}
				nodetest.NoError(t, in.Compact(revision))
			}
			return in.Finish(kv.Completion{Auth: in.Store.Auth()})
		}))
	}
}
