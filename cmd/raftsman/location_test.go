package main

import (
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"raftsman.dev/node/nodetest"
)

// No command may take a mistyped URL or an unexpanded variable for a directory, and none may create anything for it.
func TestCommandsRejectMistakenLocations(t *testing.T) {
	cluster := nodetest.StartCluster(t, nil, "a")
	member := " --name=a --initial-advertise-peer-urls=http://localhost:1 --data-dir=" + t.TempDir()
	create := "backup create --name=b --endpoints=" + cluster.Member("a").ClientAddress() + " --to="
	t.Chdir(t.TempDir())

	run := func(line string) error {
		cmd := newRootCommand()
		cmd.SetOut(io.Discard)
		cmd.SetErr(io.Discard)
		cmd.SetArgs(strings.Fields(line))
		return cmd.ExecuteContext(nodetest.Context(t))
	}

	causes := map[string]string{"s3:/bucket/x": "misspelled URL", "$HOME/backups": "not been expanded"}
	for location, cause := range causes {
		for _, command := range []string{
			create,
			"backup list --from=",
			"backup verify --from=",
			"backup delete --backup=b --from=",
			"restore" + member + " --or-empty --from=",
		} {
			if err := run(command + location); !strings.Contains(fmt.Sprint(err), cause) {
				t.Errorf("%s%s: error = %v, want %q", command, location, err, cause)
			}
		}
	}
	if created, _ := os.ReadDir("."); len(created) > 0 {
		t.Errorf("the working directory contains %v, want nothing", created)
	}

	nodetest.NoError(t, run(create+"backups/x"))
	nodetest.NoError(t, run("backup verify --from=backups/x"))
}
