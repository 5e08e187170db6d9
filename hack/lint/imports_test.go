package lint

import (
	"go/ast"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const module = "raftsman.dev/"

// stacks lists the layers of each program from top to bottom. A package belongs to the longest folder that contains
// it. It may import its own layer and those below it in the same stack.
var stacks = [][]string{
	{
		"node/integration",
		"node/compatibility",
		"node/nodetest",
		"node/sim",
		"node",
		"node/config",
		"node/server",
		"node/convert",
		"node/migrate",
		"node/standby",
		"node/backup",
		"node/replication/bootstrap",
		"node/replication/splitbrain",
		"node/replication/survey",
		"node/replication/upgrade",
		"node/replication",
		"node/store",
		"node/store/kv",
		"node/store/mvcc",
		"node/store/command",
		"node/store/auth",
		"node/store/limit",
		"node/store/engine",
		"node/disk",
		"node/raft",
		"node/outcome",
		"node/logging",
		"node/progress",
		"node/shell",
		"node/wait",
		"node/metrics",
		"node/invariants",
		"node/version",
		"api",
	},
	{
		"controllers",
		"controllers/backup",
		"controllers/monitor",
		"controllers/signer",
		"controllers/cluster",
		"controllers/cluster/plan",
		"controllers/cluster/clusterstatus",
		"controllers/cluster/model",
		"controllers/resource",
		"controllers/ports",
		"api",
	},
}

// forTests lists the packages that only tests and these packages themselves may import.
var forTests = []string{"node/sim", "node/nodetest", "node/disk/vfs/vfstest", "node/raft/rules"}

// deterministic lists the packages that may use no clock, file, socket or library.
var deterministic = []string{"node/raft", "node/store/auth", "node/store/limit"}

// withoutClient lists the packages of the operator that only compute values.
var withoutClient = []string{
	"controllers/cluster/authority",
	"controllers/cluster/clusterstatus",
	"controllers/cluster/model",
	"controllers/cluster/plan",
}

// pure lists the standard packages that deterministic packages may import.
var pure = []string{
	"bytes", "cmp", "encoding/binary", "errors", "fmt", "hash/crc32", "iter", "maps", "math", "math/bits",
	"math/rand/v2", "slices", "sort", "strconv", "strings",
}

// confined maps a library to the only packages that may import it.
var confined = map[string][]string{
	"github.com/Azure/azure-sdk-for-go": {"node/backup/objectstore"},
	"github.com/cockroachdb/pebble":     {"node/store/engine", "node/store/kv", "node/sim", "node/nodetest"},
	"github.com/hashicorp/go-msgpack":   {"node/replication/transport"},
	"github.com/minio/minio-go":         {"node/backup/objectstore"},
	"github.com/prometheus":             {"node/metrics", "controllers"},
	"go.etcd.io/bbolt":                  {"node/backup/etcdfile"},
	"google.golang.org/grpc":            {"node/server", "node/migrate", "node/backup", "node/nodetest", "cmd"},
	"k8s.io":                            {"api/v1beta1", "controllers", "cmd"},
	"sigs.k8s.io":                       {"api/v1beta1", "controllers", "cmd"},
}

// forbidden returns the rule that forbids the package in a folder to import a path, or "" if none does.
func forbidden(folder, path string) string {
	own, isOwn := strings.CutPrefix(path, module)

	if !isOwn {
		for library, users := range confined {
			if within(path, library) && !within(folder, users...) {
				return library + " is only for " + strings.Join(users, ", ")
			}
		}

		switch {
		case within(folder, deterministic...) && !slices.Contains(pure, path):
			return "the package is deterministic"
		case within(folder, withoutClient...) && within(path, "k8s.io/client-go", "sigs.k8s.io/controller-runtime"):
			return "the package computes values and has no client"
		}
		return ""
	}

	switch {
	case within(own, "hack") || (within(own, forTests...) && !within(folder, forTests...)):
		return "it is only for tests"
	case within(folder, "node/store") && within(own, "node/raft") && own != "node/raft/codec":
		return "the store does not depend on Raft"
	case !within(folder, "cmd") && !runsDownwards(folder, own):
		return "a package imports only its own layer and those below it"
	}
	return ""
}

// runsDownwards reports whether some stack has the imported package in the importer's layer or below it.
func runsDownwards(importer, imported string) bool {
	return slices.ContainsFunc(stacks, func(stack []string) bool {
		from := layer(stack, importer)
		return from >= 0 && layer(stack, imported) >= from
	})
}

// layer returns the position of a package in a stack, or -1.
func layer(stack []string, folder string) int {
	for ; folder != "."; folder = filepath.Dir(folder) {
		if i := slices.Index(stack, folder); i >= 0 {
			return i
		}
	}
	return -1
}

// TestImportsRunOneWay holds the rules for all code of the product. Tests may import any layer, except that tests of
// the operator know a member only by its contracts in api.
func TestImportsRunOneWay(t *testing.T) {
	for _, file := range sources(t) {
		if within(file.path, "hack") {
			continue
		}

		for _, spec := range file.syntax.Imports {
			path := strings.Trim(spec.Path.Value, `"`)
			crosses := within(file.path, "controllers") && within(path, module+"node")
			if file.isTest() && !crosses {
				continue
			}

			if rule := forbidden(file.folder(), path); rule != "" {
				t.Errorf("%s must not import %s: %s", file.path, path, rule)
			}
		}
	}
}

// TestProgramsLinkOnlyTheirOwnPart: the store links no client or type of Kubernetes, and the operator no member,
// not even indirectly. Each package that one program must not link is found in the other, which shows that the check
// can fail.
func TestProgramsLinkOnlyTheirOwnPart(t *testing.T) {
	const store, operator = "cmd/raftsman", "cmd/raftsman-operator"
	linked := map[string][]string{
		store:    linkedPackages(t, store),
		operator: linkedPackages(t, operator),
	}

	for _, rule := range []struct{ path, onlyIn string }{
		{"k8s.io/api", operator},
		{"k8s.io/apimachinery/pkg/runtime", operator},
		{"k8s.io/client-go", operator},
		{"sigs.k8s.io/controller-runtime", operator},
		{module + "controllers", operator},
		{"github.com/cockroachdb/pebble", store},
		{"go.etcd.io", store},
		{module + "node/server", store},
		{module + "node/replication", store},
		{module + "node/store", store},
	} {
		for program, packages := range linked {
			i := slices.IndexFunc(packages, func(path string) bool { return within(path, rule.path) })
			switch {
			case program == rule.onlyIn && i < 0:
				t.Errorf("%s does not link %s, so this rule checks nothing: correct or remove it", program, rule.path)
			case program != rule.onlyIn && i >= 0:
				t.Errorf("%s links %s, which is only for %s", program, packages[i], rule.onlyIn)
			}
		}
	}
}

// TestOnlyTheStoreLinksAzureSDK holds the build time and the size of the programs. For the same reason azblob stays at
// 1.8.0: from 1.8.1 on, its package container imports Apache Arrow.
func TestOnlyTheStoreLinksAzureSDK(t *testing.T) {
	const sdk, arrow = "github.com/Azure/azure-sdk-for-go", "github.com/apache/arrow-go"

	for program, needsSDK := range map[string]bool{
		"cmd/raftsman":          true,
		"cmd/raftsman-operator": false,
		"cmd/kubectl-raft":      false,
	} {
		packages := linkedPackages(t, program)
		for library, want := range map[string]bool{sdk: needsSDK, arrow: false} {
			got := slices.ContainsFunc(packages, func(path string) bool { return within(path, library) })
			if got != want {
				t.Errorf("%s links %s: %v, want %v", program, library, got, want)
			}
		}
	}
}

// linkedPackages returns the import paths of all packages of a program, as it is built for the image.
func linkedPackages(t *testing.T, program string) []string {
	t.Helper()

	// Go reuses the result of a test until a file changes that the test itself has read. It does not see what go list
	// reads.
	sources(t)
	readRootFile(t, "go.mod")

	var problems strings.Builder
	cmd := exec.CommandContext(t.Context(), "go", "list", "-buildvcs=false", "-deps", "./"+program)
	cmd.Dir = root
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOOS=linux")
	cmd.Stderr = &problems

	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("list the packages of %s: %v\n%s", program, err, &problems)
	}
	return strings.Fields(string(out))
}

func TestImportRules(t *testing.T) {
	tests := []struct {
		folder  string
		path    string
		allowed bool
	}{
		{"node/server/etcdapi", module + "node/store/kv", true},
		{"node/store/watch", module + "node/store/kv", true},
		{"node/store/kv", module + "node/raft/codec", true},
		{"controllers/cluster/plan", module + "api/admin", true},
		{"cmd/raftsman-operator", module + "controllers", true},
		{"node/store/kv", module + "node/replication/runner", false},
		{"node/store/kv", module + "node/raft", false},
		{"node/replication/transport", module + "node/replication/survey", false},
		{"node/disk/wal", module + "node", false},
		{"node", module + "controllers/resource", false},
		{"node", "k8s.io/api/core/v1", false},
		{"node/raft", "time", false},
		{"controllers/cluster/observe", module + "node/outcome", false},
		{"controllers/cluster/plan", "sigs.k8s.io/controller-runtime/pkg/client", false},
		{"api/admin", module + "node/raft", false},
		{"cmd/raftsman", module + "node/nodetest", false},
	}

	for _, test := range tests {
		if rule := forbidden(test.folder, test.path); (rule == "") != test.allowed {
			t.Errorf("%s imports %s: forbidden by %q, want allowed: %v", test.folder, test.path, rule, test.allowed)
		}
	}
}

// TestLayersAreListed checks that the folders of node are its layers, that each has a package doc, and that
// docs/concepts/architecture.md names each.
func TestLayersAreListed(t *testing.T) {
	entries, err := os.ReadDir(filepath.Join(root, "node"))
	if err != nil {
		t.Fatal(err)
	}
	page := documents(t)["docs/concepts/architecture.md"]

	for _, entry := range entries {
		if !entry.IsDir() {
			continue
		}

		folder := "node/" + entry.Name()
		if !slices.Contains(stacks[0], folder) {
			t.Errorf("%s is not a layer: move it into one", folder)
		}
		if _, err := os.Stat(filepath.Join(root, folder, "doc.go")); err != nil {
			t.Errorf("%s needs a doc.go that says what is in it: %v", folder, err)
		}
		if !strings.Contains(page, "`"+folder+"`") {
			t.Errorf("docs/concepts/architecture.md does not name the layer %s", folder)
		}
	}
}

// TestPlainTestsNeedOnlyGo: in the main module, only tests with the build tag integration use other programs.
func TestPlainTestsNeedOnlyGo(t *testing.T) {
	for _, file := range sources(t) {
		if within(file.path, "hack/e2e", "hack/devcluster") {
			continue
		}

		usesPrograms := slices.ContainsFunc(file.syntax.Imports, func(spec *ast.ImportSpec) bool {
			return spec.Path.Value == `"`+module+`hack/programs"`
		})
		if usesPrograms && !strings.HasPrefix(readRootFile(t, file.path), "//go:build integration") {
			t.Errorf("%s imports hack/programs: begin it with //go:build integration", file.path)
		}
	}
}
