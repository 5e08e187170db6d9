package main

import (
	"os"
	"strings"
	"testing"

	"raftsman.dev/cmd/internal/release"
	clusterversion "raftsman.dev/node/version"
)

// A build without linker flags, such as this test binary, must print the version that the Helm chart installs.
// TestOneVersion in package charts compares the chart with the other manifests.
func TestVersionWithoutLinkerFlags(t *testing.T) {
	var out strings.Builder
	cmd := newVersionCommand()
	cmd.SetOut(&out)
	cmd.SetArgs([]string{})
	if err := cmd.Execute(); err != nil {
		t.Fatal(err)
	}
	printed := strings.TrimSpace(out.String())

	chart, err := os.ReadFile("../../charts/raftsman/Chart.yaml")
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(chart), "\nappVersion: \""+printed+"\"\n") {
		t.Errorf("raftsman version prints %q: set the same appVersion in charts/raftsman/Chart.yaml", printed)
	}
}

func TestReleaseHasItsClusterVersion(t *testing.T) {
	if !strings.HasPrefix(release.Version, clusterversion.Highest.String()+".") {
		t.Errorf("release %s has the cluster version %v, want its own minor version: change Highest in node/version",
			release.Version, clusterversion.Highest)
	}
}
