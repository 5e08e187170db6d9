package lint

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
)

// root is the root of the repository, relative to this package.
const root = "../.."

// source is a parsed Go file.
type source struct {
	path   string // from the root of the repository
	text   []byte
	set    *token.FileSet
	syntax *ast.File
}

func parse(path string, text []byte) (source, error) {
	set := token.NewFileSet()
	syntax, err := parser.ParseFile(set, path, text, parser.ParseComments|parser.SkipObjectResolution)
	return source{path: path, text: text, set: set, syntax: syntax}, err
}

// folder returns the folder of the file's package.
func (s source) folder() string { return path.Dir(s.path) }

func (s source) isTest() bool { return strings.HasSuffix(s.path, "_test.go") }

// sources returns the Go files of all modules of the repository, without generated files.
func sources(t *testing.T) []source {
	t.Helper()
	all, err := parseOnce()
	if err != nil || len(all) == 0 {
		t.Fatalf("found %d Go files: %v", len(all), err)
	}
	return slices.Clone(all)
}

// parseOnce lets all tests share the parsed files, because parsing takes longer than any of the checks.
var parseOnce = sync.OnceValues(parseRepository)

func parseRepository() ([]source, error) {
	var all []source
	tree := os.DirFS(root)
	err := fs.WalkDir(tree, ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}

		hidden := path != "." && strings.HasPrefix(entry.Name(), ".")
		if entry.IsDir() && (hidden || path == "bin" || path == "dist") {
			return fs.SkipDir
		}
		if entry.IsDir() || !strings.HasSuffix(path, ".go") {
			return nil
		}

		text, err := fs.ReadFile(tree, path)
		if err != nil {
			return err
		}
		file, err := parse(path, text)
		if err == nil && !ast.IsGenerated(file.syntax) {
			all = append(all, file)
		}
		return err
	})
	return all, err
}

// within reports whether a path is one of the folders, or below one.
func within(path string, folders ...string) bool {
	for _, folder := range folders {
		if path == folder || strings.HasPrefix(path, folder+"/") {
			return true
		}
	}
	return false
}
