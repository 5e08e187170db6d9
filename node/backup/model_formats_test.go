package backup_test

import (
	"path"
	"reflect"
	"strings"
	"sync/atomic"

	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/restore"
	"raftsman.dev/node/nodetest"
)

// This file is part of TestModel (model_test.go), a randomized test that runs simulated clusters against an in-memory
// bucket. A world is one run with one seed.

// checkOtherFormats restores copies of the bucket in which some deltas have the extension of another release:
//
//   - With the extension of early builds, the restore returns the same state.
//   - With an unknown extension, it returns the same revision, fails, or reports that it has left something out.
func (w *world) checkOtherFormats() {
	objects := map[string]storedObject{}
	w.bucket.change(func() {
		for name, o := range w.bucket.objects {
			objects[name] = *o
		}
	})
	want, wantDone, err := w.restoreRenamed(objects, ".delta", func(storedObject) bool { return false })
	if err != nil {
		return // a forger's objects make the restore ambiguous if signatures are not verified
	}

	period := 1 + w.rand.IntN(3)
	got, _, err := w.restoreRenamed(objects, ".seg", func(o storedObject) bool { return o.number%period == 0 })
	if err != nil || !reflect.DeepEqual(got, want) {
		w.t.Fatalf("with segments: restored %v, %v, want %v", got, err, want)
	}

	newest := 0
	for _, o := range objects {
		newest = max(newest, o.number)
	}
	first := newest - w.rand.IntN(10)
	_, done, err := w.restoreRenamed(objects, ".future", func(o storedObject) bool { return o.number >= first })
	isReported := strings.Contains(strings.Join(done.Unused, "\n"), format.ErrUnknownFormat.Error())
	if err == nil && done.Revision != wantDone.Revision && !isReported {
		w.t.Fatalf("with unknown objects: result %+v, want revision %d, an error or a report", done, wantDone.Revision)
	}
}

// restoreRenamed restores the newest state from the objects, after it has given the chosen deltas another extension.
// It does not verify signatures, because they cover the name.
func (w *world) restoreRenamed(
	objects map[string]storedObject, extension string, choose func(storedObject) bool,
) (*state, restore.Result, error) {
	renamed := &bucket{objects: map[string]*storedObject{}}
	for name, o := range objects {
		if path.Base(path.Dir(name)) == format.ArchiveDir && choose(o) {
			name = strings.Replace(name, ".delta", extension, 1)
		}
		renamed.objects[name] = &o
	}

	from := catalog.Repository{
		Store: connection{bucket: renamed, killed: new(atomic.Bool)},
		Keys:  format.Keys{IdentityFile: w.readerKeys.IdentityFile},
	}
	into := w.newLoader()
	request := restore.Request{Point: catalog.Point{Cluster: w.cluster.cluster}, Scratch: noRoom}
	done, err := restore.Into(w.t.Context(), from, into, request)
	if err != nil {
		return nil, done, err
	}

	got, err := readState(into.Store)
	nodetest.NoError(w.t, err)
	got.revision = done.Revision
	return got, done, nil
}
