package main

import (
	"fmt"
	"strings"
	"testing"

	"raftsman.dev/node/nodetest"
	clusterversion "raftsman.dev/node/version"
)

func TestFinalizeUpgrade(t *testing.T) {
	const next = clusterversion.Highest + 1
	upgrade := nodetest.Release(next)

	cluster := nodetest.StartCluster(t, nil, "a", "b")
	await := func(member, want string) {
		t.Helper()
		line := "raftsman finalize-upgrade --admin-endpoint " + cluster.Member(member).AdminAddress()
		nodetest.Eventually(t, want, func() error {
			if got := fmt.Sprint(execute(t.Context(), line)); !strings.Contains(got, want) {
				return fmt.Errorf("%s answers: %s", member, got)
			}
			return nil
		})
	}

	await("a", "Nothing to finalize")

	cluster.RestartWith("a", upgrade)
	await("a", "upgrade it first")
	await("b", "upgrade it first")

	cluster.RestartWith("b", upgrade)
	await("b", fmt.Sprintf("Raised the cluster version from %v to %v.", clusterversion.Highest, next))
	await("a", fmt.Sprintf("Nothing to finalize: the members and the cluster have version %v.", next))
}
