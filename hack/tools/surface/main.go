// Surface keeps the names that users' programs depend on from changing without an upgrade step in the changelog.
//
//	surface json ROOT    prints the list of the JSON fields
//	surface check ROOT   compares the repository at ROOT with the last release
//
// `make generate` writes current.txt from the output of hack/reference and of `surface json`. Each line is one item:
//
//	KIND | OWNER | NAME | DETAILS
//	flag | raftsman local | --members | int; default 3
//
// The check reads the last release's list and its Go API from the commit in the first line of
// hack/upgrade/releases.txt, so regenerating a file cannot hide a change.
//
// # Change a name that users depend on
//
// Additions pass, except for a required field in an existing object. If you remove an item, or change its type, default
// or labels, add a list item directly under "### Upgrade steps" in the unreleased section of CHANGELOG.md. Copy the
// names in backquotes from the error message, and tell users what to do:
//
//	The flag `--members` of `raftsman local` is now `--size`. Replace it in your scripts.
//
// The list does not cover hidden flags, environment variables, exit codes, alerts, validation rules other than ranges,
// or changes in meaning. Write the upgrade steps for those without a reminder.
//
// A new validation rule must accept what earlier releases have stored. Use optionalOldSelf to exempt the stored value,
// because Kubernetes 1.30 otherwise rejects the operator's status updates for that object. Test this with
// `make test-integration KUBERNETES=1.30`.
package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
)

const (
	releasesFile = "hack/upgrade/releases.txt"
	currentFile  = "hack/tools/surface/current.txt"
)

func main() {
	commands := map[string]func() error{"json": printJSONFields, "check": check}
	if len(os.Args) != 3 || commands[os.Args[1]] == nil {
		fmt.Fprintln(os.Stderr, "usage: surface json|check ROOT")
		os.Exit(2)
	}

	err := os.Chdir(os.Args[2])
	if err == nil {
		err = commands[os.Args[1]]()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// check fails if an item of the last release was removed or changed, and no upgrade step names it.
func check() error {
	last, err := lastRelease()
	if err != nil {
		return err
	}
	changelog, err := os.ReadFile("CHANGELOG.md")
	if err != nil {
		return err
	}
	steps, err := upgradeSteps(string(changelog), last.version)
	if err != nil {
		return err
	}

	listed, err := listChanges(last)
	if err != nil {
		return err
	}
	inGo, err := goChanges(last)
	if err != nil {
		return err
	}
	return requireSteps(append(listed, inGo...), steps, last.version)
}

func listChanges(last release) ([]change, error) {
	released, err := last.git("show", last.commit+":"+currentFile)
	if err != nil {
		return nil, err
	}
	current, err := os.ReadFile(currentFile)
	if err != nil {
		return nil, err
	}
	return compare(string(released), string(current))
}

type release struct{ commit, version string }

func lastRelease() (release, error) {
	text, err := os.ReadFile(releasesFile)
	if err != nil {
		return release{}, err
	}

	for line := range strings.Lines(string(text)) {
		if words := strings.Fields(line); len(words) >= 2 && !strings.HasPrefix(words[0], "#") {
			return release{commit: words[0], version: words[1]}, nil
		}
	}
	return release{}, errors.New(releasesFile + " lists no release")
}

// git returns the output of a git command that reads the release's commit.
func (r release) git(args ...string) ([]byte, error) {
	cmd := exec.Command("git", args...)
	cmd.Stderr = os.Stderr

	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("read release %s from commit %s (in a shallow clone, run git fetch --unshallow): %w",
			r.version, r.commit, err)
	}
	return out, nil
}
