package main

import (
	"fmt"
	"strings"
	"testing"

	"raftsman.dev/node/nodetest"
	clusterversion "raftsman.dev/node/version"
)

// `raftsman finalize-upgrade` raises the cluster version, but only once all members run the new release. The option
// upgrade makes a member act as that release. The user u does not have the root role.
func TestFinalizeUpgrade(t *testing.T) {
	const next = clusterversion.Highest + 1
	upgrade := nodetest.Release(next)

	t.Setenv(passwordVariable, nodetest.Password)
	cluster := nodetest.StartAuthCluster(t, nil, "a", "b")
	// await runs finalize-upgrade as user against member, until its output or error contains want.
	await := func(user, member, want string) {
		t.Helper()
		line := fmt.Sprintf("raftsman finalize-upgrade --endpoints %s --user %s",
			cluster.Member(member).ClientAddress(), user)
		nodetest.Eventually(t, want, func() error {
			if got := fmt.Sprint(execute(t.Context(), line)); !strings.Contains(got, want) {
				return fmt.Errorf("member %s: output = %q, want it to contain %q", member, got, want)
			}
			return nil
		})
	}

	await("root", "a", "Nothing to finalize")

	// The command must fail on every member while b still runs the old release.
	cluster.RestartWith("a", upgrade)
	await("root", "a", "upgrade it first")
	await("root", "b", "upgrade it first")

	// Once both are upgraded, only root may finalize, and a second attempt has nothing to do.
	cluster.RestartWith("b", upgrade)
	await("u", "b", "permission denied")
	await("root", "b", fmt.Sprintf("Raised the cluster version from %v to %v.", clusterversion.Highest, next))
	await("root", "a", fmt.Sprintf("Nothing to finalize: the members and the cluster have version %v.", next))
}
