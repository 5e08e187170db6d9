//go:build integration

package integration

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"raftsman.dev/hack/upgrade"
)

// The member contract lists the flags and request fields that the operator uses. A line without a condition promises
// that all members accept the item, so the previous release must have listed it too. That release's own
// copy is read from the git history, where it cannot be rewritten.
func TestMemberContractHoldsForReleases(t *testing.T) {
	const file = "controllers/resource/testdata/member-contract.txt"
	current, err := os.ReadFile("../../" + file)
	if err != nil {
		t.Fatal(err)
	}
	used := unconditionalItems(current)
	if len(used) == 0 {
		t.Fatalf("%s has no line without a condition: this check no longer works", file)
	}

	release := upgrade.Latest()
	released, err := exec.CommandContext(t.Context(), "git", "show", release.Commit+":"+file).Output()
	if err != nil {
		t.Fatalf("read the contract of release %s: %v: fetch the complete git history", release.Name, err)
	}

	for _, item := range used {
		if !slices.Contains(strings.Fields(string(released)), item) {
			t.Errorf("members of release %s reject %s: add a condition to its line in %s", release.Name, item, file)
		}
	}
}

// unconditionalItems returns the items of the contract's lines that consist only of a release and an item.
func unconditionalItems(contract []byte) (items []string) {
	for line := range strings.Lines(string(contract)) {
		if words := strings.Fields(line); len(words) == 2 && words[0] != "#" {
			items = append(items, words[1])
		}
	}
	return items
}
