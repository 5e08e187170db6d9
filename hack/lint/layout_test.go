package lint

import (
	"go/ast"
	"go/token"
	"go/types"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"
)

// pattern is a way to compress several things into one line.
type pattern struct {
	name    string
	example string
	matches func(file source, node ast.Node) bool
}

var patterns = []pattern{
	{
		name:    "a side effect in an if header that the condition does not use",
		example: "if clear(a); b {}",
		matches: hasUnusedHeader,
	},
	{
		name:    "a statement in the header of a switch without a tag",
		example: "switch a := f(); {}",
		matches: hasSwitchHeader,
	},
	{
		name:    "three or more assignments in one statement",
		example: "a, b, c = 1, 2, 3",
		matches: hasManyAssignments,
	},
	{
		name:    "&& mixed with || without parentheses",
		example: "_ = a || b && c",
		matches: mixesOperators,
	},
	{
		name:    "five or more fields of a literal on one line",
		example: "_ = T{a: 1, b: 2, c: 3, d: 4, e: 5}",
		matches: hasCrowdedLine,
	},
}

func hasUnusedHeader(_ source, node ast.Node) bool {
	statement, ok := node.(*ast.IfStmt)
	if !ok || statement.Init == nil {
		return false
	}

	assignment, ok := statement.Init.(*ast.AssignStmt)
	if !ok {
		return true
	}

	var used []string
	for part := range ast.Preorder(statement.Cond) {
		if expression, ok := part.(ast.Expr); ok {
			used = append(used, types.ExprString(expression))
		}
	}

	return !slices.ContainsFunc(assignment.Lhs, func(target ast.Expr) bool {
		return slices.Contains(used, types.ExprString(target))
	})
}

func hasSwitchHeader(_ source, node ast.Node) bool {
	statement, ok := node.(*ast.SwitchStmt)
	return ok && statement.Init != nil && statement.Tag == nil
}

// hasManyAssignments does not match the results of a single call.
func hasManyAssignments(_ source, node ast.Node) bool {
	switch node := node.(type) {
	case *ast.AssignStmt:
		return len(node.Rhs) >= 3
	case *ast.ValueSpec:
		return len(node.Values) >= 3
	}
	return false
}

func mixesOperators(_ source, node ast.Node) bool {
	is := func(node ast.Node, operator token.Token) bool {
		expression, ok := node.(*ast.BinaryExpr)
		return ok && expression.Op == operator
	}
	if !is(node, token.LOR) {
		return false
	}

	or := node.(*ast.BinaryExpr)
	return is(or.X, token.LAND) || is(or.Y, token.LAND)
}

func hasCrowdedLine(file source, node ast.Node) bool {
	literal, ok := node.(*ast.CompositeLit)
	if !ok {
		return false
	}

	fields := map[int]int{} // by line
	for _, element := range literal.Elts {
		if _, ok := element.(*ast.KeyValueExpr); !ok {
			continue
		}

		line := file.set.Position(element.Pos()).Line
		fields[line]++
		if fields[line] >= 5 {
			return true
		}
	}
	return false
}

// find returns the places in a file that match the pattern.
func (p pattern) find(file source) []token.Position {
	var places []token.Position
	for node := range ast.Preorder(file.syntax) {
		if p.matches(file, node) {
			places = append(places, file.set.Position(node.Pos()))
		}
	}
	return places
}

// TestOneStatementOneLine rejects the patterns in all modules, tests included. With -v it prints their numbers, and
// the number of long lines, which the linter lll rejects unless they cannot be broken.
func TestOneStatementOneLine(t *testing.T) {
	files := sources(t)

	for _, p := range patterns {
		count := 0
		for _, file := range files {
			for _, place := range p.find(file) {
				t.Errorf("%s: %s: write one thing on a line", place, p.name)
				count++
			}
		}
		t.Logf("%s: %d", p.name, count)
	}

	lines, long := 0, 0
	for _, file := range slices.DeleteFunc(files, source.isTest) {
		for line := range strings.SplitSeq(string(file.text), "\n") {
			lines++
			if utf8.RuneCountInString(strings.ReplaceAll(line, "\t", "    ")) > 120 {
				long++
			}
		}
	}
	t.Logf("lines over 120 columns outside tests: %d of %d (%.2f %%)", long, lines, 100*float64(long)/float64(lines))
}

// TestPatternsMatchTheirExamples shows that each pattern matches its own example, and no other code.
func TestPatternsMatchTheirExamples(t *testing.T) {
	const fine = `
		if err := f(); err != nil {}
		if s.a, err = f(); s.a > 0 {}
		switch a := f(); a {}
		a, b, c := f()
		_ = a || (b && c)
		_ = T{a: 1, b: 2, c: 3, d: 4}
		_ = []int{1, 2, 3, 4, 5}
	`

	for _, shown := range patterns {
		file, err := parse("example.go", []byte("package p\nfunc _() {"+fine+shown.example+"\n}"))
		if err != nil {
			t.Fatal(err)
		}

		for _, p := range patterns {
			want := 0
			if p.name == shown.name {
				want = 1
			}
			if places := p.find(file); len(places) != want {
				t.Errorf("%q matches at %v in the example %q, want %d places", p.name, places, shown.example, want)
			}
		}
	}
}
