package storage

import (
	"testing"

	"raftsman.dev/node/disk/extsort"
	"raftsman.dev/node/disk/vfs"
)

// sharedVolume is a simulated 1 GiB volume on which scratch files reduce the free space.
type sharedVolume struct {
	vfs.FS
	scratch *extsort.Scratch
	free    int64 // the free bytes if there were no scratch files
}

func (v *sharedVolume) Free(string) (free, size int64, err error) {
	return v.free - v.scratch.Bytes(), 1 << 30, nil
}

// A sort borrows free space for its scratch file, and a sort that is stalled keeps the file until writes need the
// space. The file counts as free space, so it never makes the volume low on space. The sort still completes after the
// file is evicted.
//
// On this volume, scratch files may grow while 192 MiB are free, and are evicted below 160 MiB. The volume is low on
// space below 128 MiB.
func TestScratchYieldsToWrites(t *testing.T) {
	volume := &sharedVolume{FS: vfs.OS(), free: 200 << 20}
	space := NewSpace(Config{FS: volume, Path: t.TempDir()})
	volume.scratch = space.Scratch()

	// checkAt sets the volume's free space, measures it, and checks whether the scratch file is kept.
	checkAt := func(free int64, wantKept bool) {
		volume.free = free
		state, err := space.Measure()
		if err != nil {
			t.Errorf("%d bytes free: Measure error = %v, want nil", free, err)
		}
		if state.Low {
			t.Errorf("%d bytes free: state = %v, want enough space", free, state)
		}
		if got := space.Free(); got != free {
			t.Errorf("Free = %d, want %d", got, free)
		}
		if kept := space.Scratch().Bytes() > 0; kept != wantKept {
			t.Errorf("%d bytes free: scratch file kept = %t, want %t", free, kept, wantKept)
		}
	}
	scan := func(add func(key, value []byte)) error {
		for _, key := range []string{"c", "a", "b"} {
			add([]byte(key), make([]byte, 64<<10))
		}
		return nil
	}

	sorted := ""

	// The sort has no memory, so it uses a scratch file. At its first result, the free space drops in two steps.
	err := extsort.Sort(extsort.Resources{Scratch: space.Scratch()}, scan, t.Context().Err, func(key, _ []byte) error {
		if sorted == "" {
			checkAt(170<<20, true)
			checkAt(space.LowBound(), false)
		}
		sorted += string(key)
		return nil
	})
	if err != nil || sorted != "abc" {
		t.Errorf("Sort yielded %q with error %v, want \"abc\" and nil", sorted, err)
	}
}
