package main

import (
	"testing"

	"github.com/spf13/cobra"

	"raftsman.dev/cmd/internal/input/inputtest"
)

func TestEveryFlagWithEmptyValueAndSpaces(t *testing.T) {
	inputtest.Program{
		NewRoot:    func() *cobra.Command { return newRootCommand(nil) },
		Samples:    map[string]string{"output": "json"},
		MayBeEmpty: []string{"--cache-dir"},
		Verbatim: []string{
			"--prefix", "--separator", "--exact-key", "--exclude-prefix", "--exclude-key", "--show-value",
		},
	}.Check(t)
}

// An unset variable must not select the only cluster of the namespace.
func TestEmptyClusterName(t *testing.T) {
	wantResult(t, "kubectl-raft restart ", exitError, "an argument is empty")
	wantResult(t, "kubectl-raft replace  demo-0 -y", exitError, "an argument is empty")
	wantResult(t, "kubectl-raft ", exitError, "an argument is empty")
	wantResult(t, "kubectl-raft etcdctl  -- del key", exitError, "an argument is empty")
	wantResult(t, "kubectl-raft status demo\r", exitUnavailable, "Unavailable")
}

func TestTimeWithoutColonInZone(t *testing.T) {
	wantResult(t, "kubectl-raft clone demo copy --to-time 2027-01-05T09:00+0100", exitError, "demo has no spec.backup")
}
