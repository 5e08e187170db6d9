package plan

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/api/resource"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// The operator keeps volumes that are copies of another cluster's volumes, because they are the user's data, and quotes
// the problem that their members report. This holds both before and after the user has turned one copy into a new
// cluster.
func TestCopiedVolumesAreKept(t *testing.T) {
	const problem = "run `raftsman new-cluster`"
	minAvailable := int32(1)
	seen := Observation{StatefulSet: &model.StatefulSet{Replicas: 3}, MinAvailable: &minAvailable}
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
	step := Next(want, seen, time.Now())
	if !step.Waiting() {
		t.Errorf("with only copies: step = %s, want Wait", step)
	}
	if !strings.Contains(step.Message, problem) {
		t.Errorf("with only copies: message = %q, want it to contain %q", step.Message, problem)
	}

	// The user turns db-0 into a new cluster.
	seen.Persisted = model.PersistedState{ClusterID: "new", Initialized: true}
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

	step = Next(want, seen, time.Now())
	if !step.Waiting() {
		t.Errorf("with a new cluster: step = %s, want Wait", step)
	}
	for _, text := range []string{problem, "delete the claims (data-db-1, data-db-2)"} {
		if !strings.Contains(step.Message, text) {
			t.Errorf("with a new cluster: message = %q, want it to contain %q", step.Message, text)
		}
	}
}

// The status recommends the copy with the newest log, even if the RaftCluster was copied together with its status. No
// copy is deleted.
func TestNewestCopyIsRecommended(t *testing.T) {
	seen := Observation{StatefulSet: &model.StatefulSet{Replicas: 3}}
	// db-1 has the newest log, because the last term counts before the last index.
	for i, log := range []struct{ lastTerm, lastIndex uint64 }{{2, 90}, {3, 80}, {3, 70}} {
		seen.Pods = append(seen.Pods, Pod{
			Name:   fmt.Sprint("db-", i),
			Report: &admin.Status{State: admin.StateCopied, LastTerm: log.lastTerm, Last: log.lastIndex},
		})
	}

	for _, status := range []model.PersistedState{{}, {ClusterID: "old"}, {ClusterID: "old", Initialized: true}} {
		seen.Persisted = status
		step := Next(Spec{Name: "db", Namespace: "copy", Replicas: 3}, seen, time.Now())
		if !step.Done() {
			t.Errorf("status %+v: step = %s, want None", status, step)
		}
		if step.Stalled != api.ReasonVolumesCopied {
			t.Errorf("status %+v: Stalled = %q, want %q", status, step.Stalled, api.ReasonVolumesCopied)
		}
		if want := "kubectl -n copy exec db-1 "; !strings.Contains(step.Message, want) {
			t.Errorf("status %+v: message = %q, want it to contain %q", status, step.Message, want)
		}
		if want := status.ClusterID != ""; strings.Contains(step.Message, "without its status") != want {
			t.Errorf("status %+v: message = %q, want advice to drop the status = %t", status, step.Message, want)
		}
	}
}
