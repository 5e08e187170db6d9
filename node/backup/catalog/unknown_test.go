package catalog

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

	"raftsman.dev/node/backup/format"
)

// These tests use the fixture from fixture_test.go. put(object, content, age) stores any object, and wantRoutes maps
// each restore request to a part of the expected error, or to the expected route.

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
		f := newFixture(t)
		f.addBackup("a", "", 10, day)
		object := path.Join(testCluster, name)
		f.put(object, []byte("data"), 0)

		branch := Point{Branch: testCluster + "-1"}
		f.wantRoutes(map[Point]string{
			{}:             object,
			{Revision: 15}: object,
			{Backup: "a"}:  "a+0=10",
			branch:         "a+0=10",
		})
		wantContains(t, f.unusedWarnings(branch), object)
		findings, _ := f.check(0)
		wantContains(t, findings.Warnings, object)
	}
}

func TestOlderUnknownObjectStopsOnlyPruning(t *testing.T) {
	for _, name := range unknownNames {
		f := newFixture(t)
		f.sameClocks = true
		f.addBackup("a", "own", 10, 30*day)
		object := path.Join(testCluster, name)
		f.put(object, []byte("data"), 20*day)
		newest := f.addBackup("b", "own", 20, 0)
		f.wantRoutes(map[Point]string{{}: "b+0=20"})

		_, err := f.Prune(t.Context(), newest, Keep{Count: 1})
		wantContains(t, err, object)
		f.wantRoutes(map[Point]string{{Backup: "a"}: "a+0=10"})

		must(t, os.Remove(f.file(object)))
		f.prune(newest, 1)
		f.wantRoutes(map[Point]string{{Backup: "a"}: "whether it was pruned"})
	}
}

// A copy of a location stores the objects in any order, so an unknown object may look older than it is.
func TestUnknownObjectStopsTheRestoreFromACopy(t *testing.T) {
	f := newFixture(t)
	f.addBackup("a", "", 10, 0)
	f.addDelta(11, 11, markAt(f.now.Add(-day).Unix(), 11))
	object := path.Join(testCluster, unknownNames[0])
	f.put(object, []byte("data"), time.Minute)
	f.wantRoutes(map[Point]string{{}: object})
}

func TestExtraFilesAreKeptAndReported(t *testing.T) {
	for _, name := range []string{"data/x-1.db.lz4", "SHA256SUMS"} {
		f := newFixture(t)
		f.addBackup("a", "own", 10, 30*day)
		object := path.Join(testCluster, name)
		f.put(object, []byte("data"), 0)
		f.wantRoutes(map[Point]string{{}: "a+0=10"})
		wantContains(t, f.unusedWarnings(Point{}), object)

		f.put(object, []byte("data"), orphanAge+day)
		f.prune(f.addBackup("b", "own", 20, 0), 1)
		f.wantBackups("b")
		findings, _ := f.check(0)
		wantContains(t, findings.Warnings, object)
	}
}

func TestStrayFilesAreHarmless(t *testing.T) {
	f := newFixture(t)
	f.addBackup("a", "own", 10, 30*day)
	newest := f.addBackup("readme", "own", 20, day)
	for _, dir := range []string{"", format.ManifestDir, format.DataDir, format.ArchiveDir} {
		for _, name := range []string{
			".DS_Store", "Thumbs.db", "desktop.ini", "._a.json", "._a-x.db.zst", "._1-2-3-0-0-A.v9.1.delta", "README",
			"README.md", "notes.txt", "lost+found/#12", "archive_$folder$", "folder/.keep", "c.json.tmp123",
			"a.json~",
		} {
			f.put(path.Join(testCluster, dir, name), []byte("stray"), 0)
		}
	}
	f.put(path.Join(otherCluster, "blocks/of-another-program"), []byte("data"), 0)

	f.wantRoutes(map[Point]string{{}: "readme+0=20"})
	if unused := f.unusedWarnings(Point{}); unused != "" {
		t.Errorf("warnings of the restore = %q, want none", unused)
	}
	if findings, _ := f.check(0); len(findings.Problems)+len(findings.Warnings) > 0 {
		t.Errorf("findings = %+v, want none", findings)
	}
	f.prune(newest, 1)
	f.wantRoutes(map[Point]string{{Backup: "a"}: "whether it was pruned"})
}

func TestStrayFilesDoNotLookLikeSnapshots(t *testing.T) {
	f := newFixture(t)
	f.put("Thumbs.db", []byte("stray"), 0)
	f.put("._etcd.db", []byte("stray"), 0)
	if _, err := f.CheckEmpty(t.Context()); err != nil {
		t.Errorf("CheckEmpty: error = %v, want none", err)
	}
}

// A manifest with a correct checksum is not damaged, and it counts even if its data is not where we would store it.
func TestIntactManifestOfAnUnknownFormat(t *testing.T) {
	f := newFixture(t)
	older := f.addBackup("a", "own", 10, day)
	const fields = `{"clusterVersion": "0.2", "revision": ["of another type"]`
	text := fmt.Appendf(nil, "%s,\n  \"seal\": {\"sha256\": \"%x\"}\n}\n", fields, sha256.Sum256([]byte(fields)))
	f.put(format.ManifestPath(testCluster, "b"), text, 0)

	f.wantRoutes(map[Point]string{{}: unknownFormat})
	findings, _ := f.check(0)
	wantContains(t, findings.Problems, unknownFormat)
	if _, err := f.Prune(t.Context(), older, Keep{Count: 1}); !errors.Is(err, format.ErrUnknownFormat) {
		t.Errorf("Prune: error = %v, want ErrUnknownFormat", err)
	}
}

// The leader relies on VerifyNewest to tell whether its archive has a base that a restore can load.
func TestIntactSnapshotOfAnUnknownLayoutIsNoBase(t *testing.T) {
	f := newFixture(t)
	m := f.addBackup("a", "", 10, 0)

	var object bytes.Buffer
	must(t, f.Keys.Encode(&object, func(out io.Writer) error {
		_, err := io.WriteString(out, strings.Repeat("another layout", 10_000))
		return err
	}))
	m.Bytes = int64(object.Len())
	m.SHA256 = fmt.Sprintf("%x", sha256.Sum256(object.Bytes()))
	text, err := f.Keys.EncodeManifest(m)
	must(t, err)
	f.put(format.ManifestPath(testCluster, m.Name), text, 0)
	f.put(m.DataPath(), object.Bytes(), 0)

	lost, err := f.VerifyNewest(t.Context(), f.catalog().NewestBranch())
	must(t, err)
	if !errors.Is(lost, format.ErrUnknownFormat) {
		t.Errorf("VerifyNewest: lost = %v, want ErrUnknownFormat", lost)
	}
	if findings, b := f.check(ReadEverything); findings.OtherFormats != 1 || b.Backups[0].Intact() {
		t.Errorf("findings = %+v, want the backup to be unusable because of its format", findings)
	}
}

// A member that knows only segments ignores the deltas, so it archives their revisions again when it becomes leader.
func TestArchiveWithSegmentsAndDeltas(t *testing.T) {
	f := newFixture(t)
	addSegment := func(first, last int64) {
		name := f.file(f.addDelta(first, last).Path)
		must(t, os.Rename(name, strings.TrimSuffix(name, ".delta")+".seg"))
	}
	f.addBackup("a", "own", 10, day)
	addSegment(11, 20)
	f.addDelta(21, 30)
	addSegment(21, 40)
	f.addDelta(41, 50)
	f.wantRoutes(map[Point]string{{}: "=50", {Revision: 15}: "a+1=15"})

	f.prune(f.addBackup("b", "own", 45, 0), 1)
	f.wantDeltas(50)
	if got := f.names(format.ArchiveDir); got != "1" {
		t.Errorf("the archive has the objects %q, want one object", got)
	}
}
