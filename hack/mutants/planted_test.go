package main

import (
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
)

// TestSnippetsFitTheSource: each bug can be planted into the current source, and the result is valid Go syntax. Use
// -check to compile them as well.
func TestSnippetsFitTheSource(t *testing.T) {
	t.Chdir("../..")
	bugs, err := planted()
	if err != nil || len(bugs) == 0 {
		t.Fatalf("found %d bugs: %v", len(bugs), err)
	}

	names := map[string]bool{}
	for _, b := range bugs {
		if names[b.name] {
			t.Errorf("%q names two bugs: -only cannot select one of them", b.name)
		}

		names[b.name] = true
		dir := t.TempDir()
		if _, err := plant(b, dir); err != nil {
			t.Errorf("cannot plant %q: %v", b.name, err)
			continue
		}

		for _, p := range b.snippets {
			at := filepath.Join(dir, strings.ReplaceAll(p.file, "/", "_"))
			text, err := os.ReadFile(at)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := parser.ParseFile(token.NewFileSet(), at, text, 0); err != nil {
				t.Errorf("the source does not parse with the bug %q: %v", b.name, err)
			}
		}
	}
}

// TestOnlyWithoutMatch: a run that plants nothing must not look like one that has caught every bug.
func TestOnlyWithoutMatch(t *testing.T) {
	t.Chdir("../..")

	err := run(options{only: "lease|watch"})
	if err == nil || !strings.Contains(err.Error(), `no planted bug has "lease|watch"`) {
		t.Errorf("the error is %v", err)
	}
}

func TestParseBugs(t *testing.T) {
	got, err := parseBugs("# comment\n\nbug: one\ntest: a TestA\nin: a.go\n-x\n-\n+y\nin: b.go\n-z\n")
	want := []bug{{
		name:     "one",
		snippets: []snippet{{"a.go", "x\n", "y"}, {"b.go", "z", ""}},
		caughtBy: test{"a", "TestA"},
	}}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}

	for _, text := range []string{
		"in: a.go\n-x",
		"bug: one",
		"bug: one\nin: a.go\n+y",
		"bug: one\nin: a.go\n-x\ny",
		"bug: one\ntest: TestA\nin: a.go\n-x",
	} {
		if got, err := parseBugs(text); err == nil {
			t.Errorf("%q is accepted as %q", text, got)
		}
	}
}
