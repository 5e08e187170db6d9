package main

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/cmd/internal/kube"
)

// withoutQuorum returns a cluster after quorum loss. Only demo-0 and demo-2 still respond and have their data, which
// makes them the survivors. demo-1 is listed twice, because its Pod has a new, empty volume.
func withoutQuorum(now time.Time) kube.Cluster {
	// state returns a fully committed log that ends at the given term and index. The revision equals the index.
	state := func(term, index int64) *api.LastKnownState {
		return &api.LastKnownState{LastTerm: term, LastIndex: index, CommitIndex: index, Revision: index}
	}
	lost := state(3, 90)
	lost.LastSeenTime = new(metav1.NewTime(now.Add(-2 * time.Minute)))

	c := kube.Cluster{RaftCluster: &api.RaftCluster{}}
	c.Status.Members = []api.MemberStatus{
		{Name: "demo-0", Role: api.RoleVoter, LastKnownState: state(2, 80)},
		{Name: "demo-1", Role: api.RoleUnjoined, LastKnownState: state(0, 0)},
		{Name: "demo-1", Role: api.RoleUnknown, LastKnownState: lost},
		{Name: "demo-2", Role: api.RoleVoter, LastKnownState: state(3, 70)},
		{Name: "demo-3", Role: api.RoleCorrupt},
		{Name: "demo-4", Role: api.RoleUnknown},
	}
	return c
}

func TestMembersWithoutQuorum(t *testing.T) {
	const want = `MEMBER  LAST TERM  LAST INDEX  REVISION  STATE
demo-0  2          80          80        has its data
demo-1  3          90          90        has an empty volume; the figures are 2m old
demo-2  3          70          70        has its data
demo-3  -          -           -         cannot be used (Corrupt)
demo-4  -          -           -         does not answer

`
	now := time.Now()
	c := withoutQuorum(now)

	var out strings.Builder
	describeMembers(&out, c.Status.Members, now)
	if out.String() != want {
		t.Errorf("describeMembers printed:\n%s\nwant:\n%s", &out, want)
	}
}

// The survivor with the most up-to-date log comes first. As in an election, the term takes precedence over the index.
func TestSurvivorsAreSortedByLog(t *testing.T) {
	survivors := withoutQuorum(time.Now()).Survivors()
	if len(survivors) != 2 {
		t.Fatalf("Survivors = %+v, want 2", survivors)
	}
	if got := survivors[0].Name; got != "demo-2" {
		t.Errorf("first survivor = %s, want demo-2, which has the higher term", got)
	}
}

// A restore may discard writes that still exist on a survivor only if the user has specified an earlier state or has
// accepted the loss. The highest revision on any survivor is 80.
func TestRestoreProtectsSurvivors(t *testing.T) {
	const newer = "has the newer revision"
	for _, tc := range []struct {
		name     string
		options  restoreOptions
		restored int64
		// wantErr is a substring of the expected error, or empty if the restore may proceed.
		wantErr string
	}{
		{name: "nothing is newer", restored: 80},
		{name: "a newer survivor", restored: 60, wantErr: newer},
		{name: "an unknown revision", restored: 0, wantErr: newer},
		{name: "only a branch", restored: 60, options: restoreOptions{state: stateFlags{branch: "b"}}, wantErr: newer},
		{name: "a named state", restored: 60, options: restoreOptions{state: stateFlags{revision: 60}}},
		{name: "an accepted loss", restored: 60, options: restoreOptions{acceptDataLoss: true}},
	} {
		c := withoutQuorum(time.Now())
		cmd := &cobra.Command{}
		cmd.SetErr(io.Discard)

		err := tc.options.checkSurvivors(cmd, c, tc.restored)
		if tc.wantErr == "" && err != nil {
			t.Errorf("%s: got %v, want no error", tc.name, err)
		}
		if tc.wantErr != "" && (err == nil || !strings.Contains(err.Error(), tc.wantErr)) {
			t.Errorf("%s: got %v, want an error with %q", tc.name, err, tc.wantErr)
		}
	}
}

// A survivor may have stored a write without having learned that it is committed. That write counts as newer too: at
// revision 80 with one uncommitted entry, demo-0 may really be at revision 81.
func TestRestoreProtectsUncommittedEntries(t *testing.T) {
	c := withoutQuorum(time.Now())
	c.Status.Members[0].LastKnownState.LastIndex++

	if got, want := describeNewerSurvivor(c, 80), "demo-0 may have newer writes"; !strings.Contains(got, want) {
		t.Errorf("for revision 80: got %q, want %q", got, want)
	}
	if got := describeNewerSurvivor(c, 81); got != "" {
		t.Errorf("for revision 81: got %q, want no newer survivor", got)
	}
}
