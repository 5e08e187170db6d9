package lint

import (
	"go/ast"
	"go/token"
	"go/types"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// vague lists names of packages that do not say what the package does.
var vague = []string{"util", "utils", "common", "helpers", "misc"}

// constant lists functions whose results may be stored in package-level variables, which are never assigned again.
var constant = []string{"errors.New", "crc32.MakeTable", "regexp.MustCompile", "schema.GroupVersion"}

// TestTidy checks the rules for packages that the linters in .golangci.yml cannot express.
func TestTidy(t *testing.T) {
	for _, file := range sources(t) {
		if slices.Contains(vague, path.Base(file.folder())) {
			t.Errorf("%s: choose a name for the package that says what it does", file.path)
		}
		if !file.isTest() && !within(file.path, "hack", "api/v1beta1") {
			checkGlobals(t, file)
		}
	}
}

// checkGlobals rejects package-level variables other than sentinel errors, tables, embedded files and interface
// assertions.
func checkGlobals(t *testing.T, file source) {
	t.Helper()
	for _, decl := range file.syntax.Decls {
		g, ok := decl.(*ast.GenDecl)
		if !ok || g.Tok != token.VAR {
			continue
		}
		for _, spec := range g.Specs {
			v := spec.(*ast.ValueSpec)
			isEmbedded := v.Type != nil && types.ExprString(v.Type) == "embed.FS" // read-only
			if v.Names[0].Name == "_" || isEmbedded {
				continue
			}
			for i, name := range v.Names {
				if i >= len(v.Values) || !isConstant(v.Values[i]) {
					t.Errorf("%s: package-level variable %s: pass it as an argument, or make it a constant, "+
						"a function or a sentinel error", file.set.Position(name.Pos()), name.Name)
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
		return slices.Contains(constant, types.ExprString(x.Fun))
	}
	return false
}

// TestFailuresHaveWords rejects a failure that prints only values, such as t.Fatalf("%v, %v", got, err).
func TestFailuresHaveWords(t *testing.T) {
	verb := regexp.MustCompile(`%[^a-zA-Z%]*[a-zA-Z%]`)
	word := regexp.MustCompile(`[a-zA-Z]{2}`)

	for _, file := range sources(t) {
		for node := range ast.Preorder(file.syntax) {
			format, ok := failureFormat(node)
			if ok && !word.MatchString(verb.ReplaceAllString(format, " ")) {
				t.Errorf("%s: the failure %q has no word: say what was checked, and what was expected",
					file.set.Position(node.Pos()), format)
			}
		}
	}
}

// failureFormat returns the format of a call of Fatalf or Errorf that fails a test, if the format is a literal.
func failureFormat(node ast.Node) (format string, ok bool) {
	call, ok := node.(*ast.CallExpr)
	if !ok || len(call.Args) == 0 {
		return "", false
	}

	name := types.ExprString(call.Fun)
	fails := strings.HasSuffix(name, ".Fatalf") || strings.HasSuffix(name, ".Errorf")
	literal, isLiteral := call.Args[0].(*ast.BasicLit)
	if !fails || !isLiteral || name == "fmt.Errorf" {
		return "", false
	}

	format, err := strconv.Unquote(literal.Value)
	return format, err == nil
}
