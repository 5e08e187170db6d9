package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const releasedList = `command | | raftsman local |
flag | raftsman local | --members | int; default 3
field | RaftCluster | spec | object
field | RaftCluster | spec.tls | object
field | RaftCluster | spec.tls.clients | enum
enum value | RaftCluster | spec.tls.clients=Allow |
metric | | raftsman_up | gauge
`

func TestCompare(t *testing.T) {
	for _, c := range []struct{ name, remove, add, want string }{
		{name: "unchanged"},
		{name: "new flag", add: "flag | raftsman local | --port | int\n"},
		{name: "new enum value", add: "enum value | RaftCluster | spec.tls.clients=Require |\n"},
		{name: "new optional field", add: "field | RaftCluster | spec.tls.ca | string\n"},
		{
			name: "required field of a new object",
			add:  "field | RaftCluster | spec.a | object\nfield | RaftCluster | spec.a.b | string; required\n",
		},
		{
			name: "required field of an existing object",
			add:  "field | RaftCluster | spec.tls.ca | string; required\n",
			want: "the field `spec.tls.ca` of `RaftCluster` is new and required",
		},
		{
			name:   "changed default",
			remove: "--members",
			add:    "flag | raftsman local | --members | int; default 5\n",
			want:   "the flag `--members` of `raftsman local` changed from [int; default 3] to [int; default 5]",
		},
		{
			name:   "renamed metric",
			remove: "raftsman_up",
			add:    "metric | | raftsman_on | gauge\n",
			want:   "the metric `raftsman_up` was removed",
		},
		{
			name:   "removed enum value",
			remove: "=Allow",
			want:   "the enum value `spec.tls.clients=Allow` of `RaftCluster` was removed",
		},
		{name: "removed command", remove: "raftsman local", want: "the command `raftsman local` was removed"},
		{name: "removed object", remove: "spec.tls", want: "the field `spec.tls` of `RaftCluster` was removed"},
	} {
		t.Run(c.name, func(t *testing.T) {
			kept := slices.DeleteFunc(slices.Collect(strings.Lines(releasedList)), func(line string) bool {
				return c.remove != "" && strings.Contains(line, c.remove)
			})
			changes, err := compare(releasedList, strings.Join(kept, "")+c.add)
			if err != nil {
				t.Fatal(err)
			}

			got := ""
			for _, change := range changes {
				got += change.String() + " " + change.what
			}
			if got != c.want {
				t.Errorf("got the changes %q, want %q", got, c.want)
			}
		})
	}
}

func TestOnlyAnUpgradeStepOfTheUnreleasedVersionCounts(t *testing.T) {
	const (
		head = "# Changelog\n\n## 0.4.0\n\n### Upgrade steps\n\n"
		step = "- Remove `--members` from `raftsman local`.\n"
	)
	removed := []change{{item{"flag", "raftsman local", "--members"}, "was removed"}}

	for _, c := range []struct {
		name, text string
		counts     bool
	}{
		{"list item", step, true},
		{"wrapped list item", "- Remove `--members` from `raftsman\n  local`.\n", true},
		{"table row", "| `raftsman local` | `--members` | Remove it. |\n", true},
		{"no step", "", false},
		{"longer name", "- Remove `--members-file` from `raftsman local`.\n", false},
		{"other command", "- Remove `--members` from `raftsman certs`.\n- Run `raftsman local`.\n", false},
		{"other heading", "### Fixed\n\n" + step, false},
		{"subsection", "#### From earlier builds\n\n" + step, false},
		{"released section", "## 0.3.0\n\n### Upgrade steps\n\n" + step, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			steps, err := upgradeSteps(head+c.text+"\n## 0.3.0\n", "0.3.0")
			if err != nil {
				t.Fatal(err)
			}
			if err := requireSteps(removed, steps, "0.3.0"); (err == nil) != c.counts {
				t.Errorf("got the error %v, want the step to count: %t", err, c.counts)
			}
		})
	}
}

// newRepository makes an empty repository of the module the working directory.
func newRepository(t *testing.T) {
	t.Chdir(t.TempDir())
	write(t, "go.mod", "module raftsman.dev\n\ngo 1.26\n")
	write(t, "go.sum", "")
	git(t, "init")
}

func write(t *testing.T, file, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

func git(t *testing.T, args ...string) string {
	t.Helper()
	settings := []string{"-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "commit.gpgSign=false"}
	out, err := exec.Command("git", append(settings, args...)...).CombinedOutput()
	if err != nil {
		t.Fatalf("git %s: %v: %s", args[0], err, out)
	}
	return strings.TrimSpace(string(out))
}

func requireError(t *testing.T, err error, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(fmt.Sprint(err), part) {
			t.Errorf("got the error %v, want it to contain %q", err, part)
		}
	}
}

// TestCheckReadsTheReleaseFromGit: a change fails the check although the regenerated list is committed with it.
func TestCheckReadsTheReleaseFromGit(t *testing.T) {
	newRepository(t)
	write(t, "api/pki/pki.go", "package pki\nfunc Issue() {}\n")
	write(t, "api/usage/usage.go", "package usage\n")
	write(t, currentFile, releasedList)
	git(t, "add", ".")
	git(t, "commit", "-m", "release")
	write(t, releasesFile, "# newest first\n"+git(t, "rev-parse", "HEAD")+" 0.3.0 a release\n")
	write(t, "CHANGELOG.md", "# Changelog\n\n## 0.3.0\n")

	write(t, "api/pki/pki.go", "package pki\nfunc Issue() {}\nfunc Sign() {}\n")
	if err := check(); err != nil {
		t.Errorf("an addition fails the check: %v", err)
	}

	write(t, "api/pki/pki.go", "package pki\nfunc Sign() {}\n")
	write(t, currentFile, strings.Replace(releasedList, "raftsman_up", "raftsman_on", 1))
	git(t, "rm", "-r", "api/usage")
	git(t, "commit", "-a", "-m", "rename")
	requireError(t, check(),
		"the metric `raftsman_up` was removed",
		"the Go name `Issue` of `api/pki` is incompatible: removed",
		"the Go package `raftsman.dev/api/usage` was removed",
		stepsHeading)

	write(t, "CHANGELOG.md", "# Changelog\n\n## 0.4.0\n\n### Upgrade steps\n\n- Replace `raftsman_up`.\n"+
		"- Replace `Issue` in `api/pki`.\n- Stop using `raftsman.dev/api/usage`.\n\n## 0.3.0\n")
	if err := check(); err != nil {
		t.Errorf("the check fails although every change has a step: %v", err)
	}
}

func TestJSONFields(t *testing.T) {
	newRepository(t)
	write(t, "cmd/internal/output/output.go", "package output\ntype Format string\nfunc (*Format) Write(_, _ any) {}\n")
	write(t, "cmd/show/show.go", `package show

import "raftsman.dev/cmd/internal/output"

type id uint64

func (id) MarshalText() ([]byte, error) { return nil, nil }

type header struct{ ID id }

type node struct {
	header
	Size     *int64 `+"`json:\"size,omitempty\"`"+`
	Ignored  bool   `+"`json:\"-\"`"+`
	Children []node
	Leaves   []struct{ Key []byte }
	private  int
}

func tree(f output.Format)   { f.Write(nil, &node{}) }
func forest(f output.Format) { f.Write(nil, map[string]node{"first": {}}) }
`)
	listed := []output{{"tree", "cmd/show/show.go", "tree"}, {"forest", "cmd/show/show.go", "forest"}}

	lines, err := jsonFields(listed)
	if err != nil {
		t.Fatal(err)
	}
	const want = `JSON field | forest | . | map of (as tree)
JSON field | forest | .first | (as tree)
JSON field | tree | . | object
JSON field | tree | .Children | list of (as .)
JSON field | tree | .ID | string
JSON field | tree | .Leaves | list of object
JSON field | tree | .Leaves[].Key | base64
JSON field | tree | .size | integer; omitempty
`
	if got := strings.Join(lines, ""); got != want {
		t.Errorf("got the fields\n%s\nwant\n%s", got, want)
	}

	_, err = jsonFields(listed[:1])
	requireError(t, err, "add the function forest")
	_, err = jsonFields(append(listed, output{"gone", "cmd/show/show.go", "gone"}))
	requireError(t, err, "has no function gone")
}
