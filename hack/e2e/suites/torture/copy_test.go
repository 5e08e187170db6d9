//go:build linux

package torture

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"raftsman.dev/hack/e2e/lib/members"
)

// copied copies the data directories of running members and starts the copies as a second group, twice, while clients
// write to the original. The copies must refuse to start, with an error that names the command new-cluster. This
// command must turn one of them into a new cluster. The original must not be affected.
func copied(t *testing.T) {
	g := newGroup(t)
	g.start(g.members...)
	g.ready(g.members...)
	before := g.load()
	before.stop()
	dir := t.TempDir()
	if out, err := exec.Command("cp", "-a", g.dir+"/.", dir).CombinedOutput(); err != nil {
		t.Fatalf("copy the group: %v: %s", err, out)
	}

	ports := members.ReserveFor(t)
	reserved := ports.Members(dir)
	r := g.load()
	for range 2 {
		if err := ports.Bootstrap(t.Context(), os.Getenv(envBinary), dir); err == nil {
			t.Error("the copies have started")
		}
		if says := reserved[0].Tail(4000); !strings.Contains(says, "raftsman new-cluster --data-dir "+reserved[0].Dir) {
			t.Errorf("the error does not name the command new-cluster: %s", says)
		}
		r.more(100)
	}

	for _, place := range reserved[1:] {
		if err := os.RemoveAll(place.Dir); err != nil {
			t.Fatal(err)
		}
	}

	out, err := exec.Command(os.Getenv(envBinary), "new-cluster", "--data-dir", reserved[0].Dir,
		"--initial-advertise-peer-urls", "http://"+reserved[0].Peer).CombinedOutput()
	if err != nil {
		t.Fatalf("create a new cluster: %v: %s", err, out)
	}

	for range 2 {
		if err := ports.Bootstrap(t.Context(), os.Getenv(envBinary), dir); err != nil {
			t.Errorf("start the new cluster: %v; see %s", err, filepath.Join(dir, "m0.log"))
		}
		r.more(100)
	}

	r.steady(r.stop(), 2*time.Second)
	g.equal()
}
