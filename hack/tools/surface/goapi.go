package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/packages"
)

const module = "raftsman.dev/"

// goChanges returns the incompatible changes of the packages under api/. It compiles the release's source, because
// recorded export data would be tied to one Go version.
func goChanges(last release) (changes []change, err error) {
	dir, err := os.MkdirTemp("", "surface-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()

	archive, err := last.git("archive", last.commit, "go.mod", "go.sum", "api")
	if err != nil {
		return nil, err
	}
	tar := exec.Command("tar", "-x", "-f", "-", "-C", dir)
	tar.Stdin = bytes.NewReader(archive)
	if out, err := tar.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("unpack release %s: %w: %s", last.version, err, out)
	}

	released, err := load(dir, packages.NeedTypes, "./api/...")
	if err != nil {
		return nil, err
	}
	current, err := load(".", packages.NeedTypes, "./api/...")
	if err != nil {
		return nil, err
	}

	for path, before := range released {
		if current[path] == nil {
			changes = append(changes, change{item{kind: "Go package", name: module + path}, "was removed"})
			continue
		}
		for _, c := range apidiff.Changes(before.Types, current[path].Types).Changes {
			if !c.Compatible {
				name, how, _ := strings.Cut(c.Message, ": ")
				what := "is incompatible: " + how
				changes = append(changes, change{item{kind: "Go name", owner: path, name: name}, what})
			}
		}
	}
	return changes, nil
}

// load returns packages of the module in dir, by their directory in the module.
func load(dir string, mode packages.LoadMode, patterns ...string) (map[string]*packages.Package, error) {
	loaded, err := packages.Load(&packages.Config{Dir: dir, Mode: mode | packages.NeedName}, patterns...)
	if err != nil {
		return nil, err
	}
	if packages.PrintErrors(loaded) > 0 || len(loaded) == 0 {
		return nil, fmt.Errorf("cannot compile %s in %s", strings.Join(patterns, " "), dir)
	}

	byPath := map[string]*packages.Package{}
	for _, p := range loaded {
		byPath[strings.TrimPrefix(p.PkgPath, module)] = p
	}
	return byPath, nil
}
