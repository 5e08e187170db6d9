package main

import (
	"os"
	"strings"
	"testing"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/nodetest"
)

// A second cluster that backs up beside a hibernating owner neither prunes nor becomes the default, until a takeover.
func TestBackupOwner(t *testing.T) {
	location := t.TempDir()
	owner := "raftsman backup owner --from " + location
	start := func() (id, create string) {
		cluster := nodetest.StartCluster(t, nil, "a")
		return cluster.Status("a").ClusterID, "raftsman backup create --schedule daily --keep 1 --to " + location +
			" --endpoints " + cluster.Member("a").ClientAddress()
	}
	wantRestored := func(id string, warnings ...string) {
		t.Helper()
		out, err := runImport(t, "restore", "--from", location)
		for _, want := range append(warnings, "of branch "+id) {
			if !strings.Contains(out, want) {
				t.Errorf("restore: %v, output:\n%s\nwant %q", err, out, want)
			}
		}
	}
	production, backUpProduction := start()
	rehearsal, backUpRehearsal := start()

	wantExit(t, owner, 1, "") // nothing has written there, so the location may be mistyped
	wantExit(t, backUpProduction+" --name first", 0, "")
	wantExit(t, owner+" --state hibernating --cluster-id "+production, 0, production+" (hibernating since")
	wantExit(t, owner+" --state stopped --cluster-id "+rehearsal, 1, production+" (hibernating since")
	wantExit(t, owner+" --state asleep --cluster-id "+production, 1, "")
	wantExit(t, owner+" --take-over --cluster-id "+rehearsal, 1, "") // it has no data there yet

	wantExit(t, backUpRehearsal+" --name one", 2, "does not own")
	wantExit(t, backUpRehearsal+" --name two", 2, "deleted 0 older backups")
	wantExit(t, "raftsman backup list --from "+location, 0, "has never owned the location")
	wantRestored(production, "never owned the location", "--take-over --new-cluster")

	t.Run("a restore that claims the location is refused at once", func(t *testing.T) {
		t.Setenv(admin.QuietPeriodVariable, "24h")
		_, err := runImport(t, "restore", "--from", location, "--cluster-id=00000000000000cd")
		if err == nil || !strings.Contains(err.Error(), "only a takeover replaces it") {
			t.Errorf("restore: %v, want it to ask for a takeover", err)
		}
	})

	wantExit(t, owner+" --take-over --cluster-id "+rehearsal, 0, rehearsal+" (active since")
	wantExit(t, backUpRehearsal+" --name three", 0, "deleted 2 older backups")
	wantRestored(rehearsal)
}

// Root must not write a record that the members of a directory's user cannot read.
func TestOwnerRejectsRootInAnotherUsersDirectory(t *testing.T) {
	const user = 1234
	location := t.TempDir()
	if os.Geteuid() == 0 {
		nodetest.NoError(t, checkUser(location, 0))
		nodetest.NoError(t, os.Chown(location, user, user))
	}

	nodetest.NoError(t, checkUser(location, user))
	nodetest.NoError(t, checkUser("s3://bucket/prefix", 0))
	if err := checkUser(location, 0); err == nil || !strings.Contains(err.Error(), "sudo -u") {
		t.Errorf("checkUser for root = %v, want the advice to use sudo -u", err)
	}
}
