// Package upgrade gives tests the released commits, which releases.txt lists, and builds their programs.
//
// The upgrade tests are in hack/e2e/suites/upgrade for standalone members, and in hack/e2e/scenarios for the operator.
// test.sh and the patches test a change of behavior between cluster versions. `make test-upgrade` runs all of them.
package upgrade

import (
	"context"
	_ "embed"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

//go:embed releases.txt
var list string

// Release is a commit that users may have run.
type Release struct {
	Commit string
	Name   string
	// InPlace reports whether later releases open its data directories. Otherwise, they read only its backups and
	// snapshots.
	InPlace bool
}

// Releases returns all releases, newest first. It panics if releases.txt is malformed.
func Releases() (all []Release) {
	for line := range strings.Lines(list) {
		fields := strings.Fields(line)
		if len(fields) == 0 || fields[0] == "#" {
			continue
		}
		if len(fields) != 3 || (fields[2] != "directory" && fields[2] != "backups") {
			panic(fmt.Sprintf("hack/upgrade/releases.txt has the line %q, want COMMIT NAME directory|backups", line))
		}

		all = append(all, Release{
			Commit:  fields[0],
			Name:    fields[1],
			InPlace: fields[2] == "directory",
		})
	}
	return all
}

// Latest returns the newest release. It is the only one from which a rolling upgrade, and a rollback, is supported.
func Latest() Release { return Releases()[0] }

// Build builds programs of the release from the history of the repository at root, unless they are in the cache. It
// returns a directory that contains the programs and, in the subdirectory source, the release's source tree.
func (r Release) Build(ctx context.Context, root string, programs ...string) (dir string, err error) {
	script := filepath.Join(root, "hack/upgrade/build.sh")
	cmd := exec.CommandContext(ctx, script, append([]string{r.Name}, programs...)...)
	cmd.Stderr = os.Stderr

	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("build release %s: %w", r.Name, err)
	}
	return strings.TrimSpace(string(out)), nil
}
