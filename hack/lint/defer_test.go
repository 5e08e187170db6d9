package lint

import (
	"go/ast"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"testing"
)

// waitingCall matches the names of functions that wait for other goroutines.
var waitingCall = regexp.MustCompile(`(^|\.)([wW]ait|[aA]wait|[dD]rain|Shutdown|GracefulStop)([A-Z]\w*)?$`)

// semaphores lists channels from which a function takes back what it has sent itself. That never waits.
var semaphores = []string{"d.slots", "a.login", "h.lookupSlots"}

// TestNoDeferredWait: Go runs the deferred calls before it reports a panic. If such a call waits for a goroutine that
// nothing has told to end, the member neither exits nor prints the trace, and goes on without one of its loops.
func TestNoDeferredWait(t *testing.T) {
	for _, file := range sources(t) {
		if file.isTest() || !within(file.path, "node", "cmd/raftsman") || within(file.path, "node/nodetest") {
			continue
		}
		for _, at := range deferredWaits(file) {
			t.Errorf("%s: a deferred wait turns a panic into a hang: wait before each return", at)
		}
	}
}

func deferredWaits(file source) (all []token.Position) {
	for node := range ast.Preorder(file.syntax) {
		_, isDeferred := node.(*ast.DeferStmt)
		if isDeferred && slices.ContainsFunc(slices.Collect(ast.Preorder(node)), isWait) {
			all = append(all, file.set.Position(node.Pos()))
		}
	}
	return all
}

func isWait(node ast.Node) bool {
	switch x := node.(type) {
	case *ast.CallExpr:
		return waitingCall.MatchString(types.ExprString(x.Fun))
	case *ast.UnaryExpr:
		return x.Op == token.ARROW && !slices.Contains(semaphores, types.ExprString(x.X))
	}
	return false
}

func TestDeferredWaitsAreFound(t *testing.T) {
	for statement, want := range map[string]int{
		"defer group.Wait()":                    1,
		"defer func() { err = group.Wait() }()": 1,
		"defer func() { <-done }()":             1,
		"defer x.awaitEnd(ctx)":                 1,
		"defer drain.Stop()":                    0,
		"defer cancel(); group.Wait()":          0,
	} {
		file, err := parse("example.go", []byte("package p; func f() { "+statement+" }"))
		if err != nil || len(deferredWaits(file)) != want {
			t.Errorf("%s: want %d findings (%v)", statement, want, err)
		}
	}
}
