package kv_test

import (
	"bytes"
	"fmt"
	"testing"

	"raftsman.dev/node/disk/extsort"
	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/store/engine/memory"
	"raftsman.dev/node/store/kv"
)

// scatteredVersion returns the version that the test writes at the given revision. The key order is unrelated to the
// revision order, and some values are large enough to be stored in separate rows.
func scatteredVersion(at kv.Revision) kv.KeyValue {
	return kv.KeyValue{
		Key:            fmt.Appendf(nil, "%x", uint32(at)*2654435761),
		Value:          bytes.Repeat([]byte{byte(at)}, int(at*37%600)),
		CreateRevision: at,
		ModRevision:    at,
		Version:        1,
	}
}

// scatteredView returns a view with a scatteredVersion for each revision up to newest.
func scatteredView(t *testing.T, newest kv.Revision) *kv.View {
	store, err := kv.Open("s", kv.Options{Engine: memory.New()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { store.Close() })

	versions := func(yield func(kv.KeyValue, error) bool) {
		for at := range newest {
			if !yield(scatteredVersion(at+1), nil) {
				return
			}
		}
	}
	loader, err := store.Load(kv.Contents{Revision: newest, Versions: versions}, kv.Applied{Index: 1, Term: 1})
	if err != nil {
		t.Fatal(err)
	}
	defer loader.Close()
	if err := loader.Commit(); err != nil {
		t.Fatal(err)
	}

	view := store.View()
	t.Cleanup(func() { view.Close() })
	return view
}

// EachByRevision scans a store that is many times larger than its sort memory only once. It needs more scans only if
// there is no disk space for the external sort.
func TestEachByRevisionScansOnce(t *testing.T) {
	const keys = 5000
	view := scatteredView(t, keys)

	for _, full := range []bool{false, true} {
		// Reserve returns the space that the sort must leave free: none, or the whole volume.
		scratch := &extsort.Scratch{FS: vfs.OS(), Dir: t.TempDir(), Reserve: func(int64) int64 { return 0 }}
		if full {
			scratch.Reserve = func(volumeBytes int64) int64 { return volumeBytes }
		}

		// EachByRevision calls pace for each key that it scans, so the number of calls reveals the number of scans.
		steps := 0
		pace := func() error {
			steps++
			return nil
		}

		var at kv.Revision
		sorting := extsort.Resources{MemoryBytes: 128 << 10, Scratch: scratch}
		err := view.EachByRevision(view.Current, sorting, pace, func(got kv.KeyValue) error {
			at++
			want := scatteredVersion(at)
			if got.ModRevision != at || !bytes.Equal(got.Key, want.Key) || !bytes.Equal(got.Value, want.Value) {
				return fmt.Errorf("got version %+v, want %+v", got, want)
			}
			return nil
		})

		if err != nil {
			t.Errorf("full disk: %v: EachByRevision: %v", full, err)
		}
		if at != keys {
			t.Errorf("full disk: %v: got %d versions, want %d", full, at, keys)
		}
		if scans := steps / keys; (scans > 1) != full {
			t.Errorf("full disk: %v: got %d scans, want more than one only with a full disk", full, scans)
		}
	}
}
