//go:build root

package newcluster_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"raftsman.dev/node"
	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/store/kv"
)

// TestImportIntoASmallVolume: the import stops before the volume is full, and frees its space.
func TestImportIntoASmallVolume(t *testing.T) {
	t.Parallel()
	volume := nodetest.MountVolume(t, 128)
	cfg := nodetest.NewCluster(t).NewConfig("a")
	cfg.DataDir = filepath.Join(volume.Dir, "data")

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

	free, _, _ := vfs.OS().Free(cfg.DataDir)
	if !errors.Is(err, syscall.ENOSPC) || !strings.Contains(err.Error(), "use a larger volume") || free < 127<<20 {
		t.Errorf("%d bytes are free after %v", free, err)
	}
	nodetest.Expect(t, datadir.ErrForeign)(node.Start(cfg))
}
