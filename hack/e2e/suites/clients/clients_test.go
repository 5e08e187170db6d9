package clients

import (
	"flag"
	"fmt"
	"os"
	"testing"

	external "raftsman.dev/hack/programs"
)

// The systems to compare.
const (
	etcd     = "etcd"
	raftsman = "raftsman"
)

// envBinary is the environment variable that names the Raftsman binary under test.
const envBinary = "RAFTSMAN_CLIENTS"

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
		t.Skip("NOT RUN: this test starts members of etcd and Raftsman: run `make test-clients`")
	}
	if _, err := os.Stat(binary); err != nil {
		t.Fatalf("set %s to the binary: %v", envBinary, err)
	}

	p := programs{raftsman: binary}
	for _, name := range names {
		path, err := external.Path(t.Context(), name)
		if err != nil {
			t.Fatal(err)
		}
		p[name] = path
	}

	return p
}

// both starts a group of each system, etcd first.
func both(t *testing.T, p programs) []*group {
	t.Helper()
	return []*group{newGroup(t, etcd, p), newGroup(t, raftsman, p)}
}

// say prints a line of progress, even if the test passes.
func say(format string, args ...any) { fmt.Fprintf(os.Stderr, format+"\n", args...) }
