// Package lint holds tests of the code's structure: which package may import which, and limits on the size and form
// of files. It contains only tests.
package lint

import (
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const module = "raftsman.dev/"

// importRule is the entry of one package in the import table: which packages of this module and which others (by prefix)
// its non-test files may import, which packages of the standard library, and why.
type importRule struct {
	ours   []string
	others []string
	std    []string // nil allows all packages
	why    string
}

// pure lists the standard packages for a package that performs no IO, reads no clock and uses no random source of its
// own.
var pure = []string{"bytes", "cmp", "encoding/binary", "errors", "fmt", "hash/crc32", "iter", "maps", "math", "math/bits", "math/rand/v2", "slices", "sort", "strconv", "strings"}

var kubernetes = []string{"k8s.io/", "sigs.k8s.io/", "github.com/go-logr/logr", "github.com/prometheus/client_golang"}

// table lists which package may import which. A package without an entry fails the test.
var table = map[string]importRule{
	"node/raft/quorum":                {std: pure, why: "arithmetic only"},
	"node/raft/codec":                 {std: pure, why: "a leaf"},
	"node/raft":                       {ours: []string{"node/raft/codec", "node/raft/quorum"}, std: pure, why: "the core is a deterministic state machine"},
	"node/disk/vfs":                   {others: []string{"golang.org/x/sys/unix"}, why: "a leaf"},
	"node/disk/wal":                   {ours: []string{"node/raft", "node/disk/vfs"}, why: "the log depends on entries and files only"},
	"node/disk/datadir":               {ours: []string{"node/raft", "node/disk/vfs"}, why: "identity and layout of one directory"},
	"node/replication/snapshot":       {ours: []string{"node/store/kv", "node/raft"}, others: []string{"github.com/go-logr/logr", "golang.org/x/sync"}, why: "transfers states of the store between members; clock and connections are arguments"},
	"node/store/auth":                 {ours: []string{"node/raft/codec"}, std: pure, why: "users and roles are part of the deterministic state"},
	"node/server/login":               {ours: []string{"node/store/auth"}, others: []string{"github.com/golang-jwt/jwt/v5", "golang.org/x/crypto/bcrypt"}, why: "the only package that hashes passwords and signs tokens"},
	"node/store/kv/engine":            {std: []string{"errors", "io"}, why: "the interface between the store and its engine"},
	"node/store/kv/lsm":               {ours: []string{"node/store/kv/engine"}, others: []string{"github.com/cockroachdb/pebble/v2"}, why: "stores rows in Pebble without interpreting them"},
	"node/store/kv/memory":            {ours: []string{"node/store/kv/engine"}, std: append(slices.Clone(pure), "io", "sync", "sync/atomic"), why: "stores rows in memory, for deterministic simulations"},
	"node/store/kv/seeds":             {std: []string{"os", "strconv", "testing"}, why: "for tests only"},
	"node/store/kv/rangecount":        {std: pure, why: "counts keys in ranges; no locks, no access to rows"},
	"node/store/kv":                   {ours: []string{"node/raft/codec", "node/store/auth", "node/store/kv/engine", "node/store/kv/lsm", "node/store/kv/rangecount"}, others: []string{"github.com/cockroachdb/pebble/v2"}, why: "the store does not depend on Raft"},
	"node/store/lease":                {ours: []string{"node/store/kv", "node/outcome"}, std: append(slices.Clone(pure), "container/heap", "context", "sync", "time"), why: "lease expiry on the leader; depends only on the log and the store, time is an argument"},
	"node/store/compactor":            {ours: []string{"node/store/auth", "node/store/kv"}, others: []string{"github.com/go-logr/logr"}, why: "automatic compaction by the leader; depends only on the log and the store"},
	"node/store/watch":                {ours: []string{"node/store/auth", "node/store/kv"}, std: append(slices.Clone(pure), "container/list", "context", "sync", "sync/atomic", "time"), why: "events from the store to watchers; independent of Raft and gRPC"},
	"node/replication/transport":      {ours: []string{"node/raft", "node/raft/quorum"}, others: []string{"github.com/hashicorp/go-msgpack/v2", "golang.org/x/sync"}, why: "the only package that uses msgpack"},
	"node/replication/replica":        {ours: []string{"node/store/kv", "node/outcome", "node/raft", "node/disk/wal"}, why: "the only package that combines core, log and store"},
	"node/server/certs":               {ours: []string{"api/admin", "api/pki"}, others: []string{"github.com/go-logr/logr"}, why: "applies certificate files to connections; knows no protocol above TLS"},
	"api/admin":                       {why: "the operator's interface to a member; a leaf"},
	"api/pki":                         {why: "what the operator and the members agree on about certificates; a leaf"},
	"node/server/etcdapi":             {ours: []string{"api/pki", "node/store/auth", "node/server/login", "node/backup/etcdfile", "node/server/admission/grpcmeter", "node/store/kv", "node/outcome", "node/server/admission", "node/raft", "node/store/watch"}, others: []string{"github.com/go-logr/logr", "go.etcd.io/etcd/api/v3", "google.golang.org/"}, why: "the client API, on top of small interfaces; of Raft it uses only the types of the membership and the size of an entry"},
	"node/backup/etcdfile":            {ours: []string{"node/store/auth", "node/store/kv"}, others: []string{"go.etcd.io/bbolt", "go.etcd.io/etcd/api/v3", "google.golang.org/protobuf"}, why: "the only package that knows etcd's snapshot file"},
	"node/backup/objectstore":         {others: []string{"github.com/minio/minio-go/v7", "golang.org/x/crypto/x509roots/fallback"}, why: "the only package that knows S3; a leaf"},
	"node/backup/etcdclient":          {others: []string{"go.etcd.io/etcd/api/v3", "go.etcd.io/etcd/client/v3", "go.uber.org/zap"}, why: "connects to another cluster as a client; a leaf"},
	"node/backup":                     {ours: []string{"node/store/auth", "node/disk/datadir", "node/backup/etcdclient", "node/backup/etcdfile", "node/store/kv", "node/backup/objectstore", "node/replication/storage/ondisk"}, others: []string{"filippo.io/age", "github.com/klauspost/compress/zstd", "google.golang.org/grpc/metadata"}, why: "the only package that knows the layout of backups and of the archive"},
	"node/backup/archive":             {ours: []string{"api/admin", "node/store/auth", "node/backup", "node/backup/etcdfile", "node/store/kv", "node/backup/objectstore"}, others: []string{"github.com/go-logr/logr"}, why: "uploads the store's history; independent of Raft"},
	"node/backup/migrate":             {ours: []string{"api/admin", "node/store/auth", "node/disk/datadir", "node/backup/etcdclient", "node/backup/etcdfile", "node/store/kv", "node/outcome", "node/raft", "node/replication/storage/ondisk"}, others: []string{"github.com/go-logr/logr", "go.etcd.io/etcd/api/v3", "go.etcd.io/etcd/client/v3", "golang.org/x/sync", "google.golang.org/protobuf"}, why: "fills a stopped member from a running etcd"},
	"node/server/gateway":             {others: []string{"go.etcd.io/etcd/api/v3", "google.golang.org/", "github.com/grpc-ecosystem/grpc-gateway/v2"}, why: "HTTP and gRPC on one port, on top of a given gRPC server"},
	"node/server/health":              {ours: []string{"api/admin", "node/server/certs", "node/store/kv", "node/outcome", "node/server/admission", "node/raft", "node/replication/runner", "node/replication/snapshot", "node/replication/storage", "node/replication/transport", "node/store/watch"}, others: []string{"github.com/prometheus/client_golang", "google.golang.org/grpc"}, why: "readiness, probes and metrics; reads the state of the other packages"},
	"node/sim":                        {ours: []string{"node/raft", "node/replication/replica", "node/disk/wal", "node/store/kv", "node/store/kv/memory", "node/outcome", "node/disk/vfs", "node/disk/datadir", "node/store/lease", "node/replication/transport", "node/replication/snapshot", "node/replication/storage"}, others: []string{"github.com/cockroachdb/pebble/v2/vfs", "github.com/go-logr/logr"}, why: "a simulated environment for the production packages; only its own tests use it"},
	"node/server/listen":              {others: []string{"golang.org/x/sys/unix"}, why: "limits the connections of a port; a leaf"},
	"node/server/admission":           {why: "limits the memory of client requests and responses; a leaf"},
	"node/server/admission/grpcmeter": {ours: []string{"node/server/admission"}, others: []string{"go.etcd.io/etcd/api/v3", "google.golang.org/grpc"}, why: "limits what gRPC holds before a handler runs; independent of the services"},
	"node/config/limits":              {others: []string{"github.com/KimMachineGun/automemlimit"}, why: "the resource limits of the process, and sizes derived from them; a leaf"},
	"node/outcome":                    {std: []string{"errors", "strings"}, why: "errors that several packages share; a leaf"},
	"node/replication/storage":        {ours: []string{"node/disk/datadir", "node/store/kv", "node/raft", "node/replication/replica", "node/disk/vfs", "node/disk/wal"}, others: []string{"github.com/go-logr/logr"}, why: "opens, checks and repairs log and store; the simulator runs it, too"},
	"node/replication/storage/ondisk": {ours: []string{"node/disk/datadir", "node/store/kv", "node/store/kv/lsm", "node/outcome", "node/raft", "node/replication/storage", "node/disk/vfs", "node/disk/wal"}, others: []string{"github.com/go-logr/logr"}, why: "package storage on a real disk, with its clock"},
	"node/replication/runner":         {ours: []string{"node/disk/datadir", "node/store/kv", "node/outcome", "node/raft", "node/replication/replica", "node/replication/snapshot", "node/replication/storage", "node/disk/wal"}, others: []string{"github.com/go-logr/logr"}, why: "the goroutines around one replica"},
	"node/replication/membership":     {ours: []string{"node/store/auth", "node/disk/datadir", "node/store/kv", "node/outcome", "node/raft", "node/replication/replica", "node/replication/runner", "node/replication/transport"}, others: []string{"github.com/go-logr/logr"}, why: "changes who the members are"},
	"node/server/clientport":          {ours: []string{"node/store/auth", "node/server/login", "node/server/certs", "node/server/etcdapi", "node/server/gateway", "node/server/admission/grpcmeter", "node/server/health", "node/store/kv", "node/store/lease", "node/server/listen", "node/replication/membership", "node/outcome", "node/server/admission", "node/raft", "node/replication/runner", "node/replication/storage", "node/replication/transport", "node/store/watch"}, others: []string{"github.com/go-logr/logr", "google.golang.org/"}, why: "serves the client port: names the package that answers each of etcd's services"},
	"node/config":                     {ours: []string{"node/backup/archive", "node/raft", "node/server/login", "node/server/certs", "node/store/compactor", "node/server/etcdapi", "node/config/limits"}, others: []string{"github.com/go-logr/logr"}, why: "a member's settings and their checks"},
	"node/server/adminport":           {ours: []string{"api/admin", "api/pki", "node/store/auth", "node/disk/datadir", "node/server/health", "node/store/kv", "node/replication/membership", "node/outcome", "node/raft", "node/replication/replica", "node/replication/runner", "node/replication/snapshot", "node/replication/storage"}, others: []string{"github.com/go-logr/logr"}, why: "answers the operator"},
	"node":                            {ours: []string{"node/*"}, why: "assembles a member"},
	"node/nodetest":                   {ours: []string{"node", "node/*", "api/admin", "api/pki"}, others: []string{"filippo.io/age", "github.com/go-logr/logr", "go.etcd.io/etcd/api", "google.golang.org/grpc"}, why: "members in one process, for tests"},
	"cmd/raftsman/launch":             {ours: []string{"api/admin", "node/server/certs"}, why: "a cluster of child processes, used only through its ports"},

	"controllers/ports":             {ours: []string{"api/pki"}, others: kubernetes, why: "the operator's own ports; independent of RaftClusters"},
	"api/v1alpha1":                  {others: kubernetes, why: "types only"},
	"controllers/cluster/plan":      {ours: []string{"api/v1alpha1", "api/admin", "api/pki"}, others: []string{"k8s.io/apimachinery"}, why: "pure: computes a step from an observation"},
	"controllers/resource":          {ours: []string{"api/v1alpha1"}, others: kubernetes, why: "pure builders"},
	"controllers/cluster/ownership": {others: []string{"k8s.io/apimachinery", "sigs.k8s.io/structured-merge-diff"}, why: "pure: finds the last writer of a field"},
	"controllers/cluster/authority": {ours: []string{"api/v1alpha1", "controllers/cluster/plan", "api/admin", "api/pki"}, others: []string{"k8s.io/apimachinery"}, why: "pure: computes the next roots, certificates and TLS modes"},
	"controllers/cluster/secrets":   {ours: []string{"api/v1alpha1", "controllers/cluster/authority", "controllers/cluster/plan", "controllers/resource", "api/pki"}, others: kubernetes, why: "reads and writes Secrets"},
	"controllers/cluster/observe":   {ours: []string{"api/v1alpha1", "controllers/cluster/secrets", "controllers/cluster/ownership", "controllers/cluster/plan", "controllers/resource", "api/admin"}, others: kubernetes, why: "reads the state of the cluster"},
	"controllers/signer":            {ours: []string{"api/v1alpha1", "controllers/cluster/authority", "controllers/cluster/secrets", "api/pki"}, others: kubernetes, why: "signs the certificates of Pods"},
	"controllers/cluster/act":       {ours: []string{"api/v1alpha1", "controllers/cluster/observe", "controllers/cluster/ownership", "controllers/cluster/plan", "controllers/resource", "api/admin"}, others: kubernetes, why: "performs one step"},
	"controllers/backup":            {ours: []string{"api/v1alpha1", "controllers/cluster/act", "controllers/cluster/observe", "controllers/cluster/plan", "controllers/resource", "api/admin"}, others: append(slices.Clone(kubernetes), "github.com/netresearch/go-cron"), why: "runs the Jobs of backups and their schedules"},
	"controllers/cluster":           {ours: []string{"api/v1alpha1", "controllers/cluster/*", "controllers/resource"}, others: kubernetes, why: "the reconcile loop: observe, plan, act, report"},
	"controllers":                   {ours: []string{"api/v1alpha1", "controllers/*", "api/admin"}, others: kubernetes, why: "the reconcile loop: observe, plan, act, report"},

	"cmd/raftsman": {ours: []string{"node", "node/*", "controllers", "controllers/*", "api/v1alpha1"}, others: append(slices.Clone(kubernetes), "github.com/spf13/cobra", "google.golang.org/", "go.etcd.io/etcd/api/v3"), why: "wiring only"},
}

func TestImportsRunOneWay(t *testing.T) {
	found := 0
	for file, pkg := range goFiles(t) {
		if strings.HasSuffix(file, "_test.go") || strings.HasPrefix(pkg, "hack/") {
			continue
		}
		found++
		line, ok := table[pkg]
		if !ok {
			t.Errorf("%s: package %s has no entry in the import table (hack/lint/imports_test.go): add one with its reason", file, pkg)
			continue
		}
		for _, dep := range imports(t, file) {
			if !line.allows(dep) {
				t.Errorf("%s must not import %s: %s", file, dep, line.why)
			}
		}
	}
	if found == 0 {
		t.Fatal("found no Go files to check")
	}
}

func (r importRule) allows(dep string) bool {
	if own, ok := strings.CutPrefix(dep, module); ok {
		return slices.ContainsFunc(r.ours, func(p string) bool {
			prefix, wild := strings.CutSuffix(p, "*")
			return own == p || wild && strings.HasPrefix(own, prefix)
		})
	}
	if !strings.Contains(strings.Split(dep, "/")[0], ".") {
		return r.std == nil || slices.Contains(r.std, dep)
	}
	return slices.ContainsFunc(r.others, func(p string) bool {
		return dep == p || strings.HasPrefix(dep, strings.TrimSuffix(p, "/")+"/")
	})
}

func imports(t *testing.T, file string) []string {
	t.Helper()
	parsed, err := parser.ParseFile(token.NewFileSet(), filepath.Join(root, file), nil, parser.ImportsOnly)
	if err != nil {
		t.Fatal(err)
	}
	var deps []string
	for _, spec := range parsed.Imports {
		dep, err := strconv.Unquote(spec.Path.Value)
		if err != nil {
			t.Fatal(err)
		}
		deps = append(deps, dep)
	}
	return deps
}

// root is the root of the repository, relative to this package.
const root = "../.."

// goFiles maps the Go files of the main module to their packages, without generated files.
func goFiles(t *testing.T) map[string]string {
	t.Helper()
	files := map[string]string{}
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		rel, err := filepath.Rel(root, path)
		if err != nil {
			return err
		}
		if d.IsDir() {
			if rel != "." && (strings.HasPrefix(d.Name(), ".") || d.Name() == "testdata" || nestedModule(path)) {
				return filepath.SkipDir
			}
			return nil
		}
		if strings.HasSuffix(rel, ".go") && !strings.Contains(filepath.Base(rel), "zz_generated") {
			files[filepath.ToSlash(rel)] = filepath.ToSlash(filepath.Dir(rel))
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}
