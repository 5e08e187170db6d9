// Command samecode checks that commits change only the comments of Go files, so that a reviewer needs to read only the
// prose. Its arguments select the commits, and are passed to git rev-list:
//
//	go run ./hack/samecode -1 HEAD
//	go run ./hack/samecode --grep='rewrite the comments$' main
//
// Two versions of a file have the same code if they consist of the same tokens. Comments that tools interpret, such as
// build constraints and kubebuilder markers, count as code. Files that are not Go files are ignored.
package main

import (
	"fmt"
	"go/scanner"
	"go/token"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "samecode:", err)
		os.Exit(1)
	}
}

func run(selection []string) error {
	output, err := git(append([]string{"rev-list"}, selection...)...)
	if err != nil {
		return err
	}
	commits := strings.Fields(output)
	if len(commits) == 0 {
		return fmt.Errorf("git rev-list %s selects no commit", strings.Join(selection, " "))
	}

	versions := 0
	for _, commit := range commits {
		n, err := checkCommit(commit)
		if err != nil {
			return fmt.Errorf("commit %.8s: %w", commit, err)
		}
		versions += n
	}

	fmt.Printf("%d commits make %d changes to Go files, all of them in comments\n", len(commits), versions)
	return nil
}

// checkCommit returns the number of Go files that a commit changes, or an error if it changes the code in one of them.
// Adding or deleting a Go file is an error too.
func checkCommit(commit string) (int, error) {
	output, err := git("diff", "--name-only", "--no-renames", commit+"^", commit, "--", ":/*.go")
	if err != nil {
		return 0, err
	}

	files := strings.Fields(output)
	for _, file := range files {
		before, err := git("show", commit+"^:"+file)
		if err != nil {
			return 0, err
		}
		after, err := git("show", commit+":"+file)
		if err != nil {
			return 0, err
		}

		if !sameCode(before, after) {
			return 0, fmt.Errorf("the code of %s has changed", file)
		}
	}
	return len(files), nil
}

// sameCode reports whether two Go source files differ only in comments and layout.
func sameCode(a, b string) bool { return slices.Equal(codeTokens(a), codeTokens(b)) }

// directive matches the comments that the compiler, a generator or a linter interprets.
var directive = regexp.MustCompile(`^//(go:.*| ?\+[a-z].*|nolint:\S+)`)

// codeTokens returns the tokens of a Go source file. Of its comments, only the directives are included.
func codeTokens(source string) []string {
	var s scanner.Scanner
	s.Init(token.NewFileSet().AddFile("", -1, len(source)), []byte(source), nil, scanner.ScanComments)

	var tokens []string
	for {
		_, kind, text := s.Scan()
		if kind == token.EOF {
			return tokens
		}
		if kind == token.COMMENT {
			if text = directive.FindString(text); text == "" {
				continue
			}
		}
		tokens = append(tokens, kind.String()+" "+text)
	}
}

// git runs git and returns its standard output. Its error messages go to standard error.
func git(args ...string) (string, error) {
	cmd := exec.Command("git", args...)
	cmd.Stderr = os.Stderr

	output, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("git %s: %w", strings.Join(args, " "), err)
	}
	return string(output), nil
}
