package lsm

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// Small writes to a table are buffered. Each kind of sync, and Close, writes the buffer to the file in one call, and
// returns the error if that write fails.
func TestBufferedTables(t *testing.T) {
	for name, end := range map[string]func(vfs.File) error{
		"Sync":     vfs.File.Sync,
		"SyncData": vfs.File.SyncData,
		"Close":    vfs.File.Close,
		"SyncTo":   func(f vfs.File) error { _, err := f.SyncTo(3); return err },
	} {
		for _, failure := range []error{nil, errorfs.ErrInjected} {
			writes := 0
			disk := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
				if op.Kind != errorfs.OpFileWrite {
					return nil
				}
				writes++
				return failure
			}))

			f, err := bufferedFS{disk}.Create("1.sst", vfs.WriteCategoryUnspecified)
			if err != nil {
				t.Fatal(err)
			}

			for range 3 {
				if _, err := f.Write([]byte{1}); err != nil {
					t.Fatal(err)
				}
			}

			if err := end(f); !errors.Is(err, failure) {
				t.Errorf("%s: error = %v, want %v", name, err, failure)
			}
			if writes != 1 {
				t.Errorf("%s: %d writes reached the file, want 1", name, writes)
			}
		}
	}
}
