package lint

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// vague lists names of packages that do not say what the package does.
var vague = []string{"util", "utils", "common", "helpers", "misc"}

// constant lists functions whose results may be stored in package-level variables, which are never assigned again.
var constant = []string{"errors.New", "crc32.MakeTable", "regexp.MustCompile", "schema.GroupVersion"}

func nestedModule(dir string) bool {
	if dir == root {
		return false
	}
	_, err := os.Stat(filepath.Join(dir, "go.mod"))
	return err == nil
}

// TestTidy checks the rules for packages that the linters in .golangci.yml cannot express.
func TestTidy(t *testing.T) {
	for file, pkg := range goFiles(t) {
		if slices.Contains(vague, filepath.Base(pkg)) {
			t.Errorf("%s: choose a name for the package that says what it does", file)
		}
		if strings.HasSuffix(file, "_test.go") {
			continue
		}

		set := token.NewFileSet()
		parsed, err := parser.ParseFile(set, filepath.Join(root, file), nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		checkGlobals(t, set, pkg, parsed)
	}
}

// checkGlobals rejects package-level variables other than sentinel errors, tables and interface assertions.
func checkGlobals(t *testing.T, set *token.FileSet, pkg string, file *ast.File) {
	t.Helper()
	for _, decl := range file.Decls {
		g, ok := decl.(*ast.GenDecl)
		if !ok || g.Tok != token.VAR || pkg == "api/v1alpha1" {
			continue
		}
		for _, spec := range g.Specs {
			v := spec.(*ast.ValueSpec)
			if v.Names[0].Name == "_" {
				continue
			}
			for i, name := range v.Names {
				if pkg == "cmd/raftsman" && name.Name == "version" {
					continue // tests of upgrades set it with the linker, which can only set variables
				}
				if i >= len(v.Values) || !isConstant(v.Values[i]) {
					t.Errorf("%s: package-level variable %s: pass it as an argument, or make it a constant, "+
						"a function or a sentinel error", set.Position(name.Pos()), name.Name)
				}
			}
		}
	}
}

// isConstant accepts sentinel errors, including aliases, and tables written as literals.
func isConstant(e ast.Expr) bool {
	switch x := e.(type) {
	case *ast.SelectorExpr:
		return strings.HasPrefix(x.Sel.Name, "Err")
	case *ast.CompositeLit:
		return true
	case *ast.CallExpr:
		return slices.Contains(constant, dotted(x.Fun))
	}
	return false
}

func dotted(e ast.Expr) string {
	s, ok := e.(*ast.SelectorExpr)
	if !ok {
		return ""
	}
	if x, ok := s.X.(*ast.Ident); ok {
		return x.Name + "." + s.Sel.Name
	}
	return ""
}
