package lsm

import (
	"errors"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// After a failed sync, the last manifest record may exist only in the page cache. Yet a member treats everything in a
// newly opened store as durable. That is correct only because Pebble writes a new manifest when it opens a database.
// Pebble's documentation does not promise this, so the test checks it.
func TestOpenReplacesTheManifest(t *testing.T) {
	disk := vfs.NewCrashableMem()
	durableManifest := func() string {
		description, err := pebble.Peek("store/"+generationName(1), disk.CrashClone(vfs.CrashCloneCfg{}))
		if err != nil {
			t.Fatal(err)
		}
		return description.ManifestFilename
	}

	previous := ""
	for start, flushes := range []int{0, 1, 3, 0, 0} {
		d := openOn(t, disk)
		if durableManifest() == previous {
			t.Errorf("start %d: the durable manifest is still %s, want a new one", start, previous)
		}

		for range flushes {
			if err := errors.Join(d.Set([]byte("v"), nil, pebble.NoSync), d.Flush()); err != nil {
				t.Fatal(err)
			}
		}
		if err := d.Close(); err != nil {
			t.Fatal(err)
		}
		previous = durableManifest()
	}
}

// noDirSyncFS cannot sync directories.
type noDirSyncFS struct{ vfs.FS }

func (noDirSyncFS) OpenDir(string) (vfs.File, error) { return nil, syscall.EIO }

// A store directory holds numbered Pebble databases, called generations, and the file "current" specifies the one in
// use. If the switch to a new generation was not synced, RemoveOthers must make it durable before it removes the old
// generation, to which "current" on disk still refers.
func TestInterruptedSwitchBecomesDurable(t *testing.T) {
	disk := vfs.NewCrashableMem()
	e := New("store", Options{FS: disk})
	err := errors.Join(openOn(t, disk).Close(), disk.MkdirAll(e.path(generationName(2)), 0o700), e.SetCurrent(1))
	if err != nil {
		t.Fatal(err)
	}

	if err := New("store", Options{FS: noDirSyncFS{disk}}).SetCurrent(2); !errors.Is(err, syscall.EIO) {
		t.Fatalf("the switch returns %v, want EIO", err)
	}
	if err := e.RemoveOthers(2); err != nil {
		t.Fatal(err)
	}

	number, _, err := New("store", Options{FS: disk.CrashClone(vfs.CrashCloneCfg{})}).Current()
	if err != nil || number != 2 {
		t.Errorf("after a power loss, the current generation is %d (%v), want 2", number, err)
	}
}
