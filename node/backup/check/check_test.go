package check_test

import (
	"context"
	"io"
	"os"
	"strings"
	"testing"

	"raftsman.dev/node/backup/check"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/backup/prune"
	"raftsman.dev/node/nodetest/catalogtest"
)

// newArchiveFixture returns a repository with a backup at revision 5, and three consecutive deltas that end at the
// revisions 11, 21 and 31.
func newArchiveFixture(t *testing.T) (fixture, format.Manifest, []format.Delta) {
	f := catalogtest.New(t)
	m := f.AddBackup("base", "daily", 5, day)

	var deltas []format.Delta
	var previous *format.Delta
	for first := int64(2); first < 30; first += 10 {
		d, err := f.PutDelta(t.Context(), testCluster, 1, previous, f.Draft(first, first+9))
		must(t, err)
		deltas = append(deltas, d)
		previous = &d
	}
	return f, m, deltas
}

// Catalogs reports each kind of object if it is missing or damaged. States that depend on the object no longer count as
// restorable.
func TestCheckFindsMissingAndDamagedObjects(t *testing.T) {
	remove := func(f fixture, object string) { must(t, os.Remove(f.File(object))) }
	truncate := func(f fixture, object string) { must(t, os.Truncate(f.File(object), 3)) }

	for name, test := range map[string]struct {
		harm      func(fixture, string)
		object    string // "first" is the delta that ends at revision 11, and "delta" is the next one
		readBytes int64  // the download budget; a flipped bit is the only damage that a listing does not reveal
		want      string // part of the reported problem
		lastState int64  // the last revision that remains restorable, or 0
	}{
		"missing snapshot":   {harm: remove, object: "snapshot", want: "is missing"},
		"truncated snapshot": {harm: truncate, object: "snapshot", want: "is damaged"},
		"flipped snapshot":   {harm: fixture.FlipLastBit, object: "snapshot", readBytes: 1 << 20, want: "is damaged"},
		"missing manifest":   {harm: remove, object: "manifest", want: "manifest of backup base"},
		"truncated manifest": {harm: truncate, object: "manifest", want: "is damaged"},
		"missing first":      {harm: remove, object: "first", want: "revision 11 is missing", lastState: 5},
		"missing delta":      {harm: remove, object: "delta", want: "revision 21 is missing", lastState: 11},
		"truncated delta":    {harm: truncate, object: "delta", want: "is damaged", lastState: 11},
		"flipped delta": {
			harm:      fixture.FlipLastBit,
			object:    "delta",
			readBytes: 1 << 20,
			want:      "is damaged",
			lastState: 11,
		},
	} {
		f, m, deltas := newArchiveFixture(t)
		findings, _ := f.Check(check.ReadEverything)
		if len(findings.Problems)+len(findings.Warnings) > 0 {
			t.Fatalf("before the damage: findings = %+v, want no problems or warnings", findings)
		}
		if findings.Read != 4 {
			t.Fatalf("before the damage: Read = %d, want 4: the snapshot and three deltas", findings.Read)
		}

		test.harm(f, map[string]string{
			"snapshot": m.DataPath(),
			"manifest": format.ManifestPath(testCluster, m.Name),
			"first":    deltas[0].Path,
			"delta":    deltas[1].Path,
		}[test.object])

		findings, branch := f.Check(test.readBytes)
		lastState := int64(0)
		for _, r := range branch.Ranges() {
			lastState = r.Last
		}
		if problems := strings.Join(findings.Problems, "; "); !strings.Contains(problems, test.want) {
			t.Errorf("%s: Problems = %q, want them to contain %q", name, problems, test.want)
		}
		if lastState != test.lastState {
			t.Errorf("%s: last restorable revision = %d, want %d", name, lastState, test.lastState)
		}
	}
}

// versionedStore simulates a versioned bucket, by serving the original versions of objects from a second store.
type versionedStore struct {
	objectstore.Store
	originals objectstore.Store
}

func (s versionedStore) GetOriginal(ctx context.Context, name string) (io.ReadCloser, error) {
	return s.originals.Get(ctx, name)
}

// If a manifest, a snapshot or a delta is overwritten with junk, its original version is used.
func TestOverwrittenObjectsUseTheirOriginalVersions(t *testing.T) {
	f, m, deltas := newArchiveFixture(t)
	originals := catalogtest.New(t)
	must(t, os.CopyFS(originals.Store.String(), os.DirFS(f.Store.String())))
	f.Store = versionedStore{Store: f.Store, originals: originals.Store}

	for _, object := range []string{format.ManifestPath(testCluster, m.Name), m.DataPath(), deltas[1].Path} {
		f.Put(object, []byte("junk"), 0)
	}

	findings, branch := f.Check(0)
	if len(findings.Problems) > 0 {
		t.Errorf("Problems = %q, want none", findings.Problems)
	}
	if ranges := branch.Ranges(); len(ranges) != 1 || ranges[0].Last != 31 {
		t.Errorf("Ranges = %v, want one range up to revision 31", ranges)
	}
}

// Deltas that were pruned are not reported as missing.
func TestCheckIgnoresPrunedDeltas(t *testing.T) {
	f, _, _ := newArchiveFixture(t)
	pruned, err := prune.Apply(t.Context(), f.Repository, f.AddBackup("next", "daily", 25, 0), prune.Keep{Count: 1})
	must(t, err)

	// The deltas that end at the revisions 11 and 21 precede the remaining backup.
	if pruned.Deltas != 2 {
		t.Errorf("Prune deleted %d deltas, want 2", pruned.Deltas)
	}
	if findings, _ := f.Check(check.ReadEverything); len(findings.Problems) > 0 {
		t.Errorf("Problems = %q, want none", findings.Problems)
	}
}
