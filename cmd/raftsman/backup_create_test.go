package main

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"raftsman.dev/cmd/internal/output"
	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/nodetest"
)

// TestSalvage follows docs/guides/damaged-data.md. Backing up a store with one corrupt value fails and suggests
// --salvage. With that flag, the command lists the lost key, and the backup contains all other keys. Every command that
// shows the backup must mention the loss.
func TestSalvage(t *testing.T) {
	cluster := nodetest.StartCluster(t, nil, "a")

	// The value of "bad" is large enough to be stored apart from its key, and its text "flipped" can be found on disk.
	nodetest.Put(t, cluster.KV("a"), "bad", "flipped"+string(nodetest.Incompressible(5000)))
	cluster.PutLeased("a", "good", 7)
	cluster.Stop("a")
	cfg := cluster.Config("a")

	// Discard the log by creating a new cluster, so that the store cannot be rebuilt from it. Then corrupt one value.
	old, err := newcluster.FromSurvivor(newcluster.Survivor{DataDir: cfg.DataDir, PeerAddress: cfg.ListenPeer})
	nodetest.NoError(t, err)
	nodetest.FlipText(t, cfg.DataDir, nodetest.StoreFiles, "flipped")

	// Only a backup with --salvage succeeds. It is stored under a new cluster ID, because it is not a true state of the
	// old cluster.
	location := t.TempDir()
	create := "raftsman backup create --to " + location + " --data-dir " + cfg.DataDir
	wantError(t, create, "--salvage")
	out, err := execute(t.Context(), create+" --salvage --verify")
	if !errors.Is(err, output.ExitPartial) {
		t.Fatalf("backup with --salvage: error = %v, want exit code 2; output:\n%s", err, out)
	}
	if want := `lost: key "bad"`; !strings.Contains(out, want) {
		t.Fatalf("backup with --salvage: output:\n%s\nwant it to contain %q", out, want)
	}
	if strings.Contains(out, old.Cluster.String()+"/") {
		t.Fatalf("backup with --salvage: output:\n%s\nwant a path without the old cluster ID %v", out, old.Cluster)
	}

	// The commands that read the backup must all print this warning.
	loss := "of cluster " + old.Cluster.String() +
		", and has a state that may never have existed; it lacks the keys whose values are lost (1)"
	wantOutput := func(command string, texts ...string) {
		out, err := execute(t.Context(), "raftsman "+command+" --from "+location)
		if err != nil {
			t.Errorf("%s: error = %v, want nil", command, err)
		}
		for _, text := range texts {
			if !strings.Contains(out, text) {
				t.Errorf("%s: output:\n%s\nwant it to contain %q", command, out, text)
			}
		}
	}
	wantOutput("backup list", loss, "  salvaged  ")
	wantOutput("backup verify", loss)

	// Restore the backup, and check that the undamaged key is there.
	cfg.DataDir = t.TempDir()
	resultFile := filepath.Join(t.TempDir(), "result")
	wantOutput("restore --data-dir "+cfg.DataDir+" --result-file "+resultFile+
		" --name a --initial-advertise-peer-urls http://"+cfg.ListenPeer, loss)
	if result, err := os.ReadFile(resultFile); !strings.Contains(string(result), loss) {
		t.Errorf("result file = %s (read error: %v), want it to contain %q", result, err, loss)
	}

	cluster.Start(cfg)
	cluster.AwaitKeyCount("a", 1)
}

func TestExpiredBackupDoesNotStart(t *testing.T) {
	cluster := nodetest.StartCluster(t, nil, "a")
	create := "raftsman backup create --name one --to " + t.TempDir() +
		" --endpoints " + cluster.Member("a").ClientAddress()

	wantError(t, create+" --start-before 2001-01-01T00:00:00Z", "expired")
	// This reuses the name, so it would fail if the expired request had stored a backup.
	_, err := execute(t.Context(), create+" --start-before 2999-01-01T00:00:00Z")
	nodetest.NoError(t, err)
}

// HTTP_PROXY and HTTPS_PROXY must apply to the object store, but not to connections to members. The test's proxy
// rejects all requests.
func TestProxyIsOnlyForTheBucket(t *testing.T) {
	// Go reads the proxy variables only once per process, so run the test in a child process.
	const inChild = "TEST_WITH_PROXY"
	if os.Getenv(inChild) == "" {
		child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		child.Env = []string{inChild + "=1", "TMPDIR=" + t.TempDir()}
		if out, err := child.CombinedOutput(); err != nil {
			t.Fatalf("the test fails in its child process: %v\n%s", err, out)
		}
		return
	}

	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprint(w, "<Error><Code>AccessDenied</Code><Message>refused by the proxy</Message></Error>")
	}))
	defer proxy.Close()
	t.Setenv("HTTP_PROXY", proxy.URL)
	t.Setenv("HTTPS_PROXY", proxy.URL)
	t.Setenv("AWS_ACCESS_KEY_ID", "id")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "key")

	// Go never uses a proxy for 127.0.0.1, so connect to 0.0.0.0, which also reaches this machine.
	cluster := nodetest.StartCluster(t, nil, "a")
	_, port, _ := strings.Cut(cluster.Member("a").ClientAddress(), ":")
	create := "raftsman backup create --endpoints http://0.0.0.0:" + port + " --to "

	_, err := execute(t.Context(), create+t.TempDir())
	nodetest.NoError(t, err)
	wantError(t, create+"s3://backups?endpoint=http://0.0.0.0:1&region=a&pathStyle=true", "refused by the proxy")
}
