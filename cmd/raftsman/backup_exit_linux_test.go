package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"raftsman.dev/api/admin"
	"raftsman.dev/hack/filemodes"
	"raftsman.dev/node/nodetest"
)

// A denied deletion is a pruning failure, which ends once the deletion is permitted. The retries of one request find
// their backup complete, and only prune.
func TestDeniedPruningFails(t *testing.T) {
	cluster := nodetest.StartCluster(t, nil, "a")
	location, file := t.TempDir(), filepath.Join(t.TempDir(), "result")
	create := "raftsman backup create --schedule daily --to " + location +
		" --endpoints " + cluster.Member("a").ClientAddress()
	wantExit(t, create+" --name old --keep 9", 0, "")
	nodetest.Put(t, cluster.KV("a"), "k", "v")
	create += " --name new --request-id 1 --result-file " + file
	wantExit(t, create+" --keep 9", 0, "")

	manifests := onlyMatch(t, location, "backups")
	nodetest.NoError(t, os.Chmod(manifests, 0o500))
	filemodes.Obey(t)
	wantExit(t, create+" --keep 1", 2, "could not be deleted")
	nodetest.NoError(t, os.Chmod(manifests, 0o700))

	var result admin.JobResult
	text, err := os.ReadFile(file)
	nodetest.NoError(t, err)
	nodetest.NoError(t, json.Unmarshal(text, &result))
	if !result.PruningFailed || result.Error != "" || !strings.Contains(result.Pruning, "could not be deleted") {
		t.Errorf("result = %s, want a pruning failure, and no error", text)
	}

	wantExit(t, create+" --keep 1", 0, "deleted 1 older backups")
}
