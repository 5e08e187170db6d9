package kubestorage

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// packages lists the packages of k8s.io/apiserver/pkg/storage whose tests run.
var packages = []string{"cacher", "etcd3"}

// functions holds the bodies of a package's functions by name.
type functions map[string]*ast.BlockStmt

// parse reads the files below k8s.io/apiserver/pkg/storage that match a pattern.
func parse(t *testing.T, pattern string) functions {
	t.Helper()
	list := exec.CommandContext(t.Context(), "go", "list", "-find", "-f", "{{.Dir}}", "k8s.io/apiserver/pkg/storage")
	list.Stderr = os.Stderr
	dir, err := list.Output()
	if err != nil {
		t.Fatal(err)
	}

	paths, err := filepath.Glob(filepath.Join(strings.TrimSpace(string(dir)), pattern))
	if err != nil || len(paths) == 0 {
		t.Fatalf("no file matches %s: %v", pattern, err)
	}

	all := functions{}
	for _, path := range paths {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}

		for _, declaration := range file.Decls {
			if function, ok := declaration.(*ast.FuncDecl); ok && function.Recv == nil {
				all[function.Name.Name] = function.Body
			}
		}
	}
	return all
}

// withPrefix returns the sorted names that begin with a prefix.
func (f functions) withPrefix(prefix string) []string {
	names := slices.Sorted(maps.Keys(f))
	return slices.DeleteFunc(names, func(name string) bool { return !strings.HasPrefix(name, prefix) })
}

// collect adds the identifiers that a function uses, directly or through other functions of its package.
func (f functions) collect(name string, used map[string]bool) {
	if used[name] {
		return
	}
	used[name] = true

	if body := f[name]; body != nil {
		for node := range ast.Preorder(body) {
			if identifier, ok := node.(*ast.Ident); ok {
				f.collect(identifier.Name, used)
			}
		}
	}
}

// serverTests returns the tests that use a server. The others cannot tell Raftsman from etcd.
func (f functions) serverTests() []string {
	return slices.DeleteFunc(f.withPrefix("Test"), func(test string) bool {
		// Tests with a fake store call this helper, which starts a server only to read its version. Do not follow it.
		used := map[string]bool{"forceRequestWatchProgressSupport": true}
		f.collect(test, used)
		return !used["RunEtcd"] && !used["NewUnsecuredEtcd3TestClientServer"]
	})
}

// subtests returns the subtests that have a constant name, and are not inside a loop or another subtest.
func (f functions) subtests(test string) functions {
	all := functions{}
	for _, statement := range f[test].List {
		expression, ok := statement.(*ast.ExprStmt)
		if !ok {
			continue
		}
		call, ok := expression.X.(*ast.CallExpr)
		if !ok || types.ExprString(call.Fun) != "t.Run" {
			continue
		}

		name, isConstant := call.Args[0].(*ast.BasicLit)
		function, isLiteral := call.Args[1].(*ast.FuncLit)
		if isConstant && isLiteral {
			all[strings.Trim(name.Value, `"`)] = function.Body
		}
	}
	return all
}

// TestAllAreRunOrListed: the documentation names each shared test that no selected test calls, and each empty test.
func TestAllAreRunOrListed(t *testing.T) {
	called := map[string]bool{}
	for _, pkg := range packages {
		source := parse(t, pkg+"/*_test.go")

		used := map[string]bool{}
		for _, test := range source.serverTests() {
			source.collect(test, used)
		}
		if len(used) == 0 {
			t.Errorf("no test of %s seems to start a server: adapt serverTests", pkg)
		}
		maps.Copy(called, used)

		for _, test := range source.withPrefix("Test") {
			if len(source[test].List) == 0 {
				requireListed(t, pkg+"/"+test)
			}
			for subtest, body := range source.subtests(test) {
				if len(body.List) == 0 {
					requireListed(t, pkg+"/"+test+"/"+subtest)
				}
			}
		}
	}

	for _, shared := range parse(t, "testing/*.go").withPrefix("Run") {
		if !called[shared] {
			requireListed(t, shared)
		}
	}
}

func requireListed(t *testing.T, name string) {
	t.Helper()
	const page = "docs/concepts/testing.md"
	text, err := os.ReadFile("../../" + page)
	if err != nil {
		t.Fatal(err)
	}

	if !strings.Contains(string(text), "`"+name+"`") {
		t.Errorf("%s does not run: run it, or list it with the reason in %s", name, page)
	}
}
