package plan

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/api/resource"

	"raftsman.dev/api/admin"
)

// TestCopiedVolumesStay checks that the operator keeps volumes that are copies of another cluster's members, because
// they are the user's data, and quotes what their members report. This holds before and after one of them has become a
// cluster of its own.
func TestCopiedVolumesStay(t *testing.T) {
	const problem = "run `raftsman new-cluster`"
	minAvailable := int32(1)
	seen := Observation{StatefulSet: &StatefulSet{Replicas: 3}, MinAvailable: &minAvailable}
	for i := range 3 {
		name := fmt.Sprintf("db-%d", i)
		seen.Pods = append(seen.Pods, Pod{
			Name:    name,
			Running: true,
			Report:  &admin.Status{MemberID: fmt.Sprint("m", i), State: admin.StateCopied, Problem: problem},
		})
		seen.Claims = append(seen.Claims, Claim{Name: "data-" + name, Pod: name, Bound: true})
	}

	want := Spec{Name: "db", Replicas: 3, Storage: resource.Quantity{}}
	if step := Next(want, seen, time.Now()); !step.Waiting() || !strings.Contains(step.Message, problem) {
		t.Errorf("with copies only: %s", step)
	}

	seen.Persisted = PersistedState{ClusterID: "new", Initialized: true}
	seen.Claims[0].MemberID = "new"
	seen.Pods[0].Ready = true

	seen.Pods[0].Report = &admin.Status{
		MemberID:  "new",
		ClusterID: "new",
		State:     admin.StateJoined,
		Term:      2,
		Role:      admin.RoleLeader,
		Quorate:   true,
		Ready:     true,
		Open:      true,
		Membership: &admin.Membership{
			Index:     9,
			Committed: true,
			Members:   []admin.Member{{ID: "new", Name: "db-0", Suffrage: admin.SuffrageVoter}},
		},
	}

	step := Next(want, seen, time.Now())
	if !step.Waiting() || !strings.Contains(step.Message, problem) ||
		!strings.Contains(step.Message, "delete the claims (data-db-1, data-db-2)") {
		t.Errorf("with one of them in a new cluster: %s", step)
	}
}
