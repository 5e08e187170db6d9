package catalog_test

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"strings"
	"testing"
	"time"

	. "raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/check"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/prune"
	"raftsman.dev/node/nodetest/catalogtest"
)

const unknownFormat = "unknown format"

// unknownNames are paths in a cluster's directory that another release might use.
var unknownNames = []string{
	"archive/1-0000000000000011-0000000000000020-0-0-AAAA.v0.2.chunk",
	"archive/version4.delta",
	"archive/2027/01/changes",
	"backups/b.cbor",
	"backups/b/manifest.json",
	"journal/1",
}

func TestNewerUnknownObjectIsNeverSkippedSilently(t *testing.T) {
	for _, name := range unknownNames {
		f := catalogtest.New(t)
		f.AddBackup("a", "", 10, day)
		object := path.Join(testCluster, name)
		f.Put(object, []byte("data"), 0)

		branch := Point{Branch: testCluster + "-1"}
		f.WantRoutes(map[Point]string{
			{}:             object,
			{Revision: 15}: object,
			{Backup: "a"}:  "a+0=10",
			branch:         "a+0=10",
		})
		catalogtest.WantContains(t, f.UnusedWarnings(branch), object)
		findings, _ := f.Check(0)
		catalogtest.WantContains(t, findings.Warnings, object)
	}
}

func TestOlderUnknownObjectStopsOnlyPruning(t *testing.T) {
	for _, name := range unknownNames {
		f := catalogtest.New(t)
		f.SameClocks = true
		f.AddBackup("a", "own", 10, 30*day)
		object := path.Join(testCluster, name)
		f.Put(object, []byte("data"), 20*day)
		newest := f.AddBackup("b", "own", 20, 0)
		f.WantRoutes(map[Point]string{{}: "b+0=20"})

		_, err := prune.Apply(t.Context(), f.Repository, newest, prune.Keep{Count: 1})
		catalogtest.WantContains(t, err, object)
		f.WantRoutes(map[Point]string{{Backup: "a"}: "a+0=10"})

		must(t, os.Remove(f.File(object)))
		f.Prune(newest, 1)
		f.WantRoutes(map[Point]string{{Backup: "a"}: "whether it was pruned"})
	}
}

// A copy of a location stores the objects in any order, so an unknown object may look older than it is.
func TestUnknownObjectStopsTheRestoreFromACopy(t *testing.T) {
	f := catalogtest.New(t)
	f.AddBackup("a", "", 10, 0)
	f.AddDelta(11, 11, catalogtest.MarkAt(f.Began.Add(-day).Unix(), 11))
	object := path.Join(testCluster, unknownNames[0])
	f.Put(object, []byte("data"), time.Minute)
	f.WantRoutes(map[Point]string{{}: object})
}

func TestStrayFilesAreHarmless(t *testing.T) {
	f := catalogtest.New(t)
	f.AddBackup("a", "own", 10, 30*day)
	newest := f.AddBackup("readme", "own", 20, day)
	for _, dir := range []string{"", format.ManifestDir, format.DataDir, format.ArchiveDir} {
		for _, name := range []string{
			".DS_Store", "Thumbs.db", "desktop.ini", "._a.json", "._a-x.db.zst", "._1-2-3-0-0-A.v9.1.delta", "README",
			"README.md", "notes.txt", "lost+found/#12", "archive_$folder$", "folder/.keep", "c.json.tmp123",
			"a.json~",
		} {
			f.Put(path.Join(testCluster, dir, name), []byte("stray"), 0)
		}
	}
	f.Put(path.Join(otherCluster, "blocks/of-another-program"), []byte("data"), 0)

	f.WantRoutes(map[Point]string{{}: "readme+0=20"})
	if unused := f.UnusedWarnings(Point{}); unused != "" {
		t.Errorf("warnings of the restore = %q, want none", unused)
	}
	if findings, _ := f.Check(0); len(findings.Problems)+len(findings.Warnings) > 0 {
		t.Errorf("findings = %+v, want none", findings)
	}
	f.Prune(newest, 1)
	f.WantRoutes(map[Point]string{{Backup: "a"}: "whether it was pruned"})
}

func TestStrayFilesDoNotLookLikeSnapshots(t *testing.T) {
	f := catalogtest.New(t)
	f.Put("Thumbs.db", []byte("stray"), 0)
	f.Put("._etcd.db", []byte("stray"), 0)
	if _, err := f.CheckEmpty(t.Context()); err != nil {
		t.Errorf("CheckEmpty: error = %v, want none", err)
	}
}

// A manifest with a correct checksum is not damaged, and it counts even if its data is not where we would store it.
func TestIntactManifestOfAnUnknownFormat(t *testing.T) {
	f := catalogtest.New(t)
	older := f.AddBackup("a", "own", 10, day)
	const fields = `{"clusterVersion": "0.2", "revision": ["of another type"]`
	text := fmt.Appendf(nil, "%s,\n  \"seal\": {\"sha256\": \"%x\"}\n}\n", fields, sha256.Sum256([]byte(fields)))
	f.Put(format.ManifestPath(testCluster, "b"), text, 0)

	f.WantRoutes(map[Point]string{{}: unknownFormat})
	findings, _ := f.Check(0)
	catalogtest.WantContains(t, findings.Problems, unknownFormat)
	_, err := prune.Apply(t.Context(), f.Repository, older, prune.Keep{Count: 1})
	if !errors.Is(err, format.ErrUnknownFormat) {
		t.Errorf("Prune: error = %v, want ErrUnknownFormat", err)
	}
}

// The leader relies on VerifyNewest to tell whether its archive has a base that a restore can load.
func TestIntactSnapshotOfAnUnknownLayoutIsNoBase(t *testing.T) {
	f := catalogtest.New(t)
	m := f.AddBackup("a", "", 10, 0)

	var object bytes.Buffer
	must(t, f.Keys.Encode(&object, func(out io.Writer) error {
		_, err := io.WriteString(out, strings.Repeat("another layout", 10_000))
		return err
	}))
	m.Bytes = int64(object.Len())
	m.SHA256 = fmt.Sprintf("%x", sha256.Sum256(object.Bytes()))
	text, err := f.Keys.EncodeManifest(m)
	must(t, err)
	f.Put(format.ManifestPath(testCluster, m.Name), text, 0)
	f.Put(m.DataPath(), object.Bytes(), 0)

	lost, err := check.VerifyNewest(t.Context(), f.Repository, f.List().NewestBranch())
	must(t, err)
	if !errors.Is(lost, format.ErrUnknownFormat) {
		t.Errorf("VerifyNewest: lost = %v, want ErrUnknownFormat", lost)
	}
	if findings, b := f.Check(check.ReadEverything); findings.OtherFormats != 1 || b.Backups[0].Intact() {
		t.Errorf("findings = %+v, want the backup to be unusable because of its format", findings)
	}
}

// A member that knows only segments ignores the deltas, so it archives their revisions again when it becomes leader.
func TestArchiveWithSegmentsAndDeltas(t *testing.T) {
	f := catalogtest.New(t)
	addSegment := func(first, last int64) {
		name := f.File(f.AddDelta(first, last).Path)
		must(t, os.Rename(name, strings.TrimSuffix(name, ".delta")+".seg"))
	}
	f.AddBackup("a", "own", 10, day)
	addSegment(11, 20)
	f.AddDelta(21, 30)
	addSegment(21, 40)
	f.AddDelta(41, 50)
	f.WantRoutes(map[Point]string{{}: "=50", {Revision: 15}: "a+1=15"})

	f.Prune(f.AddBackup("b", "own", 45, 0), 1)
	f.WantDeltas(50)
	if got := f.Names(format.ArchiveDir); got != "1" {
		t.Errorf("the archive has the objects %q, want one object", got)
	}
}
