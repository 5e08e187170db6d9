package compatibility

import (
	"archive/zip"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/version"
)

// Each release has recorded golden files in testdata/VERSION, which describe how it behaves on recorded inputs:
// commands, a data directory and backups. These tests compute the same descriptions with this build. A difference means
// that members of this build and of that release could not safely run in one cluster.

const needsVersion = `this needs a new version: see "Change a rule or a format" in the package doc`

// release refers to the golden data that was recorded for one cluster version. The data of a released program has no
// version.
type release struct {
	version version.Version
	dir     string
}

func releaseOf(v version.Version) release {
	return release{version: v, dir: filepath.Join("testdata", v.String())}
}

// recordedReleases returns all releases that have data in testdata.
func recordedReleases(t *testing.T) (all []release) {
	entries, err := os.ReadDir("testdata")
	nodetest.NoError(t, err)

	for _, entry := range entries {
		if entry.Name() == programsDir {
			continue
		}
		v, err := version.Parse(entry.Name())
		nodetest.NoError(t, err)
		all = append(all, releaseOf(v))
	}
	if !slices.Contains(all, releaseOf(version.First)) {
		t.Fatal("the data of the first release is missing")
	}
	return all
}

// reports maps each golden file of a release, other than the command logs, to the function that computes its content.
var reports = map[string]func(*testing.T, release) string{
	"constants.txt": reportConstants,
	"member.txt":    reportMember,
	"restores.txt":  reportRestores,
	"written.txt":   reportWritten,
}

// TestRecordedReleases checks that this build reproduces every golden file of every release.
func TestRecordedReleases(t *testing.T) {
	for _, r := range recordedReleases(t) {
		for name, report := range reports {
			r.compare(t, name, report)
		}
		for _, name := range r.logs(t) {
			r.compare(t, name, func(t *testing.T, r release) string { return replay(t, r.version, r.read(t, name)) })
		}
	}
}

// TestHighestVersionIsRecorded fails if the cluster version was raised without recording its golden data.
func TestHighestVersionIsRecorded(t *testing.T) {
	if !slices.Contains(recordedReleases(t), releaseOf(version.Highest)) {
		t.Errorf("version %v has no data: run go test ./node/compatibility -run 'TestRecord$' -args -record",
			version.Highest)
	}
}

// compare runs a subtest that fails unless report reproduces the named golden file.
func (r release) compare(t *testing.T, name string, report func(*testing.T, release) string) {
	t.Run(fmt.Sprintf("%v/%s", r.version, name), func(t *testing.T) {
		t.Parallel()
		defer func() {
			if t.Failed() { // also covers data that could not even be opened
				t.Logf("this build differs from release %v; %s", r.version, needsVersion)
			}
		}()

		// The marker makes a missing or an extra last line show up as a difference.
		want := strings.Split(r.read(t, name)+"(end)", "\n")
		got := strings.Split(report(t, r)+"(end)", "\n")
		for i := range min(len(want), len(got)) {
			if got[i] != want[i] {
				before := strings.Join(want[max(i-4, 0):i], "\n")
				t.Fatalf("%s:%d, after\n%.1000s\nrecorded:   %s\nthis build: %s",
					r.path(name), i+1, before, want[i], got[i])
			}
		}
	})
}

func (r release) path(name string) string { return filepath.Join(r.dir, name) }

func (r release) read(t *testing.T, name string) string { return string(readFile(t, r.path(name))) }

// logs returns the file names of the release's command logs.
func (r release) logs(t *testing.T) (names []string) {
	for _, path := range glob(t, r.dir, "commands/*.txt") {
		names = append(names, "commands/"+filepath.Base(path))
	}
	return names
}

// unpack extracts one of the release's zip files into a temporary directory, and returns its path.
func (r release) unpack(t *testing.T, name string) string {
	packed, err := zip.OpenReader(r.path(name))
	nodetest.NoError(t, err)
	defer packed.Close()

	dir := t.TempDir()
	nodetest.NoError(t, os.CopyFS(dir, packed))
	return dir
}

func readFile(t *testing.T, path string) []byte {
	t.Helper()
	content, err := os.ReadFile(path)
	nodetest.NoError(t, err)
	return content
}

// glob returns the files in dir that match pattern, and fails the test if there are none.
func glob(t *testing.T, dir, pattern string) []string {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(dir, pattern))
	nodetest.NoError(t, err)
	if len(paths) == 0 {
		t.Fatalf("%s has no %s", dir, pattern)
	}
	return paths
}
