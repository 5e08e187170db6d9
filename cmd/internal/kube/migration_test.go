package kube

import (
	"testing"

	api "raftsman.dev/api/v1beta1"
)

func TestStatusShowsFindingsOfMigration(t *testing.T) {
	runStatusCases(t, map[string]statusCase{
		"a client would be rejected": {
			change: func(w *fakeKube) {
				w.cluster.Status.Migration = &api.MigrationStatus{Findings: []string{"it would reject a client"}}
			},
			wantText: `note +it would reject a client\n`,
		},
	})
}
