package main

import (
	"strings"
	"testing"

	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/nodetest"
)

// TestSalvage follows docs/guides/damaged-data.md: a backup of a store with one bad value fails and names --salvage.
// That lists the key, and its backup restores all others.
func TestSalvage(t *testing.T) {
	cluster := nodetest.StartCluster(t, nil, "a")
	nodetest.Put(t, cluster.KV("a"), "bad", "flipped"+string(nodetest.Incompressible(5000)))
	cluster.PutLeased("a", "good", 7)
	cluster.Stop("a")
	cfg := cluster.Config("a")

	// A new cluster has a new log, which cannot rebuild the store.
	old, err := newcluster.FromSurvivor(newcluster.Survivor{DataDir: cfg.DataDir, PeerAddress: cfg.ListenPeer})
	nodetest.NoError(t, err)
	nodetest.FlipText(t, cfg.DataDir, nodetest.TableFiles, "flipped")

	location := t.TempDir()
	create := "raftsman backup create --to " + location + " --data-dir " + cfg.DataDir
	wantError(t, create, "--salvage")
	out, err := execute(t.Context(), create+" --salvage --verify")
	if err != nil || !strings.Contains(out, `lost: key "bad"`) || strings.Contains(out, old.Cluster.String()) {
		t.Fatalf("%v: %s", err, out)
	}

	cfg.DataDir = t.TempDir()
	_, err = execute(t.Context(), "raftsman restore --from "+location+" --data-dir "+cfg.DataDir+
		" --name a --initial-advertise-peer-urls http://"+cfg.ListenPeer)
	nodetest.NoError(t, err)
	cluster.Start(cfg)
	cluster.AwaitKeyCount("a", 1)
}

func TestExpiredBackupDoesNotStart(t *testing.T) {
	cluster := nodetest.StartCluster(t, nil, "a")
	create := "raftsman backup create --name one --to " + t.TempDir() +
		" --endpoints " + cluster.Member("a").ClientAddress()

	wantError(t, create+" --start-before 2001-01-01T00:00:00Z", "expired")
	_, err := execute(t.Context(), create+" --start-before 2999-01-01T00:00:00Z") // fails if the name is in use
	nodetest.NoError(t, err)
}
