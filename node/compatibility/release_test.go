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

const needsVersion = `this needs a new version: see "Change a rule or a format" in CONTRIBUTING.md`

// release is the recorded data of one cluster version.
type release struct {
	version version.Version
	dir     string
}

func releaseOf(v version.Version) release {
	return release{version: v, dir: filepath.Join("testdata", v.String())}
}

func recordedReleases(t *testing.T) (all []release) {
	entries, err := os.ReadDir("testdata")
	nodetest.NoError(t, err)

	for _, entry := range entries {
		v, err := version.Parse(entry.Name())
		nodetest.NoError(t, err)
		all = append(all, releaseOf(v))
	}
	if !slices.Contains(all, releaseOf(version.First)) {
		t.Fatal("the data of the first release is missing")
	}
	return all
}

// reports has the function that computes each text of a release, except for the logs of commands.
var reports = map[string]func(*testing.T, release) string{
	"constants.txt": reportConstants,
	"member.txt":    reportMember,
	"restores.txt":  reportRestores,
	"written.txt":   reportWritten,
}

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

func TestHighestVersionIsRecorded(t *testing.T) {
	if !slices.Contains(recordedReleases(t), releaseOf(version.Highest)) {
		t.Errorf("version %v has no data: run go test ./node/compatibility -run 'TestRecord$' -args -record",
			version.Highest)
	}
}

// compare runs a subtest, which fails unless this build computes the text of a recorded file.
func (r release) compare(t *testing.T, name string, report func(*testing.T, release) string) {
	t.Run(fmt.Sprintf("%v/%s", r.version, name), func(t *testing.T) {
		t.Parallel()
		defer func() {
			if t.Failed() { // also if the data could not even be opened
				t.Logf("this build differs from release %v; %s", r.version, needsVersion)
			}
		}()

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

// logs returns the names of the logs of commands.
func (r release) logs(t *testing.T) (names []string) {
	for _, path := range glob(t, r.dir, "commands/*.txt") {
		names = append(names, "commands/"+filepath.Base(path))
	}
	return names
}

// unpack returns a temporary directory with the content of a zip file.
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

// glob returns the files that match a pattern, at least one.
func glob(t *testing.T, dir, pattern string) []string {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(dir, pattern))
	nodetest.NoError(t, err)
	if len(paths) == 0 {
		t.Fatalf("%s has no %s", dir, pattern)
	}
	return paths
}
