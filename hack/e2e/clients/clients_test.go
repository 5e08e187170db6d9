package clients

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// The systems to compare.
const (
	etcd     = "etcd"
	raftsman = "raftsman"
)

// Environment variables: the Raftsman binary under test, and a directory that contains etcd, etcdctl, etcdutl and
// versitygw. Without the latter, hack/devcluster builds them.
const (
	envBinary   = "RAFTSMAN_CLIENTS"
	envPrograms = "RAFTSMAN_PROGRAMS"
)

// flags are the command-line flags for the extent of the test.
type flags struct {
	perf *bool
	keys *int
	seed *uint64
}

var asked = flags{
	perf: flag.Bool("clients.perf", false, "also run `etcdctl check perf`, for a minute on each system"),
	keys: flag.Int("clients.keys", 5000, "number of keys in snapshots, besides the keys of the random history"),
	seed: flag.Uint64("clients.seed", 0, "seed of the random history in snapshots; 0 is a random one"),
}

// programs maps the names of programs to their paths.
type programs map[string]string

func (p programs) path(name string) string { return p[name] }

// need returns the programs. It skips the test if no Raftsman binary is set.
func need(t *testing.T, names ...string) programs {
	t.Helper()
	binary := os.Getenv(envBinary)
	if binary == "" {
		t.Skip("NOT RUN: this test starts members of etcd and Raftsman: run `make suite RUN=clients`")
	}
	if _, err := os.Stat(binary); err != nil {
		t.Fatalf("set %s to the binary: %v", envBinary, err)
	}

	p := programs{raftsman: binary}
	for _, name := range names {
		path, err := program(t, name)
		if err != nil {
			t.Fatal(err)
		}
		p[name] = path
	}

	return p
}

// program returns the path of etcd, etcdctl, etcdutl, versitygw or minio.
func program(t *testing.T, name string) (string, error) {
	if dir := os.Getenv(envPrograms); dir != "" {
		path := filepath.Join(dir, name)
		if _, err := os.Stat(path); err != nil {
			return "", fmt.Errorf("%s names a directory without %s: %w", envPrograms, name, err)
		}
		return path, nil
	}

	build := exec.CommandContext(t.Context(), "go", "run", ".", "tool", name)
	build.Dir = filepath.Join("..", "..", "devcluster")
	build.Stderr = os.Stderr
	out, err := build.Output()
	if err != nil {
		return "", fmt.Errorf("build %s with hack/devcluster: %w (or set %s to a directory that has it)",
			name, err, envPrograms)
	}

	return strings.TrimSpace(string(out)), nil
}

// both starts a group of each system, etcd first.
func both(t *testing.T, p programs) []*group {
	t.Helper()
	return []*group{newGroup(t, etcd, p), newGroup(t, raftsman, p)}
}

// say prints a line of progress, even if the test passes.
func say(format string, args ...any) { fmt.Fprintf(os.Stderr, format+"\n", args...) }
