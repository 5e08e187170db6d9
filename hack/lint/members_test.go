package lint

import (
	"go/ast"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// memberTests lists the packages whose tests may start members. Besides node/integration, they are the package that
// owns the recorded data of releases, and the commands, which Go lets no package below node import.
var memberTests = []string{"node/integration", "node/compatibility", "cmd/raftsman", "cmd/internal/settings"}

// TestMembersStartInOnePackage keeps the number of test programs that contain a whole member small.
func TestMembersStartInOnePackage(t *testing.T) {
	starts := regexp.MustCompile(`\b(?:node\.Start|nodetest\.(?:New|Start)\w*(?:Cluster|Process))\(`)

	for _, file := range sources(t) {
		if starts.Match(file.text) && file.isTest() && !within(file.path, "hack") &&
			!slices.Contains(memberTests, file.folder()) {
			t.Errorf("%s starts a member: move the test to node/integration", file.path)
		}
	}
}

// TestNothingIsCompiledTwice: Go compiles a package again together with the tests inside it. If its external tests
// import a whole member, Go must also compile all packages again through which the member imports that package.
func TestNothingIsCompiledTwice(t *testing.T) {
	files := slices.DeleteFunc(sources(t), func(file source) bool {
		hasBuildTag := strings.HasPrefix(string(file.text), "//go:build integration")
		return !file.isTest() || !within(file.path, "node", "api") || hasBuildTag
	})

	isExternal := func(file source) bool { return strings.HasSuffix(file.syntax.Name.Name, "_test") }
	hasInnerTests := map[string]bool{}
	for _, file := range files {
		if !isExternal(file) {
			hasInnerTests[file.folder()] = true
		}
	}

	for _, file := range files {
		importsMember := slices.ContainsFunc(file.syntax.Imports, func(spec *ast.ImportSpec) bool {
			path := strings.Trim(spec.Path.Value, `"`)
			return path == module+"node" || path == module+"node/nodetest"
		})
		if importsMember && isExternal(file) && hasInnerTests[file.folder()] {
			t.Errorf("%s imports a member, although its package has inner tests: move the test to node/integration",
				file.path)
		}
	}
}
