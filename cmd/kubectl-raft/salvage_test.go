package main

import (
	"strings"
	"testing"

	api "raftsman.dev/api/v1beta1"
)

// Before the user confirms a restore, the output must warn if the backup was salvaged from a damaged member.
func TestCaveatsMentionSalvagedBackup(t *testing.T) {
	var out strings.Builder
	describeCaveats(&out, &api.RestoreStatus{Salvage: "backup b was salvaged", Unused: []string{"branch x"}})

	if want := "  warning: backup b was salvaged\n  not restored: branch x\n"; out.String() != want {
		t.Errorf("describeCaveats printed %q, want %q", &out, want)
	}
}
