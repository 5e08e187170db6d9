package plan

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/api/resource"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// The operator keeps volumes that are copies of another cluster's volumes, because they are the user's data, and quotes
// the problem that their members report. This holds both before and after the user has turned one copy into a new
// cluster.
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

	// The user turns db-0 into a new cluster.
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

// The status recommends the copy with the newest log, even if the RaftCluster was copied together with its status. No
// copy is deleted.
func TestNewestCopy(t *testing.T) {
	seen := Observation{StatefulSet: &StatefulSet{Replicas: 3}}
	for i, log := range [][2]uint64{{2, 90}, {3, 80}, {3, 70}} {
		seen.Pods = append(seen.Pods, Pod{
			Name:   fmt.Sprint("db-", i),
			Report: &admin.Status{State: admin.StateCopied, LastTerm: log[0], Last: log[1]},
		})
	}

	for _, status := range []PersistedState{{}, {ClusterID: "old"}, {ClusterID: "old", Initialized: true}} {
		seen.Persisted = status
		step := Next(Spec{Name: "db", Namespace: "copy", Replicas: 3}, seen, time.Now())
		namesNewest := strings.Contains(step.Message, "kubectl -n copy exec db-1 ")
		dropsStatus := strings.Contains(step.Message, "without its status")
		if step.Stalled != api.ReasonVolumesCopied || !step.Done() || !namesNewest ||
			dropsStatus != (status.ClusterID != "") {
			t.Errorf("with the status %+v: %s", status, step)
		}
	}
}
