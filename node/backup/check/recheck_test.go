package check_test

import (
	"context"
	"os"
	"path"
	"slices"
	"strings"
	"testing"

	"raftsman.dev/node/backup/check"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/backup/prune"
	"raftsman.dev/node/nodetest/catalogtest"
)

// interleavedStore runs another process's action just before the first listing of dir.
type interleavedStore struct {
	objectstore.Store
	dir    string
	action func()
}

func (s *interleavedStore) List(ctx context.Context, dir string) ([]objectstore.Object, error) {
	if action := s.action; dir == s.dir && action != nil {
		s.action = nil
		action()
	}
	return s.Store.List(ctx, dir)
}

func beforeListing(f fixture, dir string, action func()) fixture {
	f.Store = &interleavedStore{Store: f.Store, dir: path.Join(f.Cluster, dir), action: action}
	return f
}

// pruneAllButNext takes the backup "next" in a repository from newArchiveFixture, which prunes the backup "base" and
// the first two deltas.
func pruneAllButNext(f fixture) {
	_, err := prune.Apply(f.T.Context(), f.Repository, f.AddBackup("next", "daily", 25, 0), prune.Keep{Count: 1})
	must(f.T, err)
}

// Whenever another process prunes, Catalogs finds no problem, and leaves the remaining backup in the catalog.
func TestCheckIgnoresConcurrentPruning(t *testing.T) {
	for _, moment := range []string{format.DataDir, format.ArchiveDir, "after the listing"} {
		for _, readBytes := range []int64{0, check.ReadEverything} {
			other, _, _ := newArchiveFixture(t)
			f := beforeListing(other, moment, func() { pruneAllButNext(other) })
			all, err := f.Catalogs(t.Context())
			must(t, err)
			if f.Store.(*interleavedStore).action != nil {
				pruneAllButNext(other)
			}

			findings, err := check.Catalogs(t.Context(), f.Repository, all, readBytes)
			must(t, err)
			if len(findings.Problems) > 0 {
				t.Errorf("%s: Problems = %q, want none", moment, findings.Problems)
			}
			if backups := all[0].Branches[0].Backups; len(backups) != 1 || backups[0].Name != "next" {
				t.Errorf("%s: the catalog does not have exactly the backup next", moment)
			}
		}
	}
}

// An object that disappears after the listing is a problem only if something still needs it.
func TestCheckJudgesObjectsThatDisappear(t *testing.T) {
	for name, want := range map[string]string{
		"snapshot":                 "backup base: ",
		"newest delta":             "delta that ends at revision 31: ",
		"snapshot beside pruning":  "backup manual: ",
		"rest of a deleted backup": "",
	} {
		f, base, deltas := newArchiveFixture(t)
		manual := f.AddBackup("manual", "", 31, day)
		if want == "" {
			must(t, os.Remove(f.File(format.ManifestPath(testCluster, manual.Name))))
		}
		all, err := f.Catalogs(t.Context())
		must(t, err)

		object := manual.DataPath()
		switch name {
		case "snapshot":
			object = base.DataPath()
		case "newest delta":
			object = deltas[2].Path
		case "snapshot beside pruning":
			pruneAllButNext(f)
		}
		must(t, os.Remove(f.File(object)))

		findings, err := check.Catalogs(t.Context(), f.Repository, all, check.ReadEverything)
		must(t, err)
		got := strings.Join(findings.Problems, "; ")
		if len(findings.Problems) != min(len(want), 1) || !strings.HasPrefix(got, want) {
			t.Errorf("%s: Problems = %q, want only %q", name, got, want)
		}
	}
}

// Pruning reports a backup whose snapshot disappears during the listing only if its manifest still refers to it.
func TestPruneIgnoresConcurrentDeletion(t *testing.T) {
	for name, want := range map[string][]string{"deleted": nil, "taken again": nil, "lost": {"a"}} {
		other, newest := catalogtest.NewScheduled(t, "other")
		f := beforeListing(other, format.DataDir, func() {
			m, err := other.ReadManifest(t.Context(), testCluster, "a")
			must(t, err)
			must(t, os.Remove(other.File(m.DataPath())))

			switch name {
			case "deleted":
				must(t, os.Remove(other.File(format.ManifestPath(testCluster, "a"))))
			case "taken again":
				m.Data = "a-y.db.zst"
				text, err := other.Keys.EncodeManifest(m)
				must(t, err)
				other.Put(m.DataPath(), []byte("snapshot"), 0)
				other.Put(format.ManifestPath(testCluster, "a"), text, 0)
			}
		})

		pruned, err := prune.Apply(t.Context(), f.Repository, newest, prune.Keep{Count: 1})
		must(t, err)
		if !slices.Equal(pruned.Damaged, want) {
			t.Errorf("%s: Damaged = %q, want %q", name, pruned.Damaged, want)
		}
	}
}
