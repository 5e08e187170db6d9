package main

import (
	"embed"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
)

//go:embed bugs/*.txt
var bugFiles embed.FS

// bug is a planted bug. Each has occurred in a real system.
type bug struct {
	name     string
	list     string // the file that describes it
	snippets []snippet
	caughtBy test // zero if unknown
}

// test names a test and the directory of its package.
type test struct {
	dir  string
	name string
}

// snippet is a snippet of source and its replacement.
type snippet struct {
	file     string
	from, to string
}

// packages returns the packages that the bug changes.
func (b bug) packages() []string {
	var packages []string
	for _, p := range b.snippets {
		packages = append(packages, "./"+filepath.Dir(p.file))
	}
	return packages
}

// planted returns the bugs that the tests must catch.
func planted() ([]bug, error) {
	names, err := fs.Glob(bugFiles, "bugs/*.txt")
	if err != nil {
		return nil, err
	}

	var all []bug
	for _, name := range names {
		text, err := bugFiles.ReadFile(name)
		if err != nil {
			return nil, err
		}
		bugs, err := parseBugs(string(text))
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		for _, b := range bugs {
			b.list = name
			all = append(all, b)
		}
	}

	return all, nil
}

// parseBugs reads a list of bugs. Empty lines and lines that begin with # are ignored.
//
//	bug: NAME
//	test: DIRECTORY TEST
//	in: FILE
//	-a snippet of source, which may begin and end within a line
//	+its replacement, if it is not just deleted
//
// A snippet and its replacement may have several lines. A bug may have several snippets, each with its line "in:".
// The line "test:" is optional. It names a test that catches the bug, which then runs before the whole suites.
func parseBugs(text string) ([]bug, error) {
	sections := strings.Split("\n"+text, "\nbug: ")
	if _, _, err := parseLines(sections[0]); err != nil {
		return nil, err
	}

	var bugs []bug
	for _, section := range sections[1:] {
		name, rest, _ := strings.Cut(section, "\n")
		b := bug{name: name}
		if line, after, _ := strings.Cut(rest, "\n"); strings.HasPrefix(line, "test:") {
			if _, err := fmt.Sscanf(line, "test: %s %s", &b.caughtBy.dir, &b.caughtBy.name); err != nil {
				return nil, fmt.Errorf("bug %q: write \"test: DIRECTORY TEST\": %w", name, err)
			}
			rest = after
		}

		parts := strings.Split("\n"+rest, "\nin: ")
		if parts[0] != "" || len(parts) == 1 {
			return nil, fmt.Errorf("bug %q: its first snippet must begin with \"in: FILE\"", name)
		}

		for _, part := range parts[1:] {
			file, lines, _ := strings.Cut(part, "\n")
			from, to, err := parseLines(lines)
			if err != nil {
				return nil, fmt.Errorf("bug %q: %w", name, err)
			}
			if from == "" {
				return nil, fmt.Errorf("bug %q: nothing to replace in %s: add a line that begins with -", name, file)
			}
			b.snippets = append(b.snippets, snippet{file: file, from: from, to: to})
		}
		bugs = append(bugs, b)
	}

	return bugs, nil
}

// parseLines returns the text of the lines that begin with -, and of those that begin with +.
func parseLines(text string) (from, to string, err error) {
	var removed, added []string
	for line := range strings.SplitSeq(text, "\n") {
		switch {
		case line == "" || line[0] == '#':
		case line[0] == '-':
			removed = append(removed, line[1:])
		case line[0] == '+':
			added = append(added, line[1:])
		default:
			return "", "", fmt.Errorf("unexpected line %q: begin it with -, + or #", line)
		}
	}
	return strings.Join(removed, "\n"), strings.Join(added, "\n"), nil
}
