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

func withoutQuorum(now time.Time) kube.Cluster {
	state := func(term, index int64) *api.LastKnownState {
		return &api.LastKnownState{LastTerm: term, LastIndex: index, Revision: index}
	}
	lost := state(3, 90)
	lost.LastSeenTime = new(metav1.NewTime(now.Add(-2 * time.Minute)))

	c := kube.Cluster{RaftCluster: &api.RaftCluster{}}
	c.Status.Recovery = &api.RecoveryStatus{}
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
		t.Errorf("got\n%s\nwant\n%s", &out, want)
	}

	if survivors := c.Survivors(); len(survivors) != 2 || survivors[0].Name != "demo-2" {
		t.Errorf("got the survivors %+v, want two, and first the one with the higher term", survivors)
	}
}

func TestSurvivorIsComparedWithArchive(t *testing.T) {
	for revision, want := range map[int64]string{0: "It is unknown", 70: "is not newer", 71: "The archive is newer:"} {
		c := withoutQuorum(time.Now())
		c.Spec.Backup = &api.BackupSpec{}
		c.Status.Archive = &api.ArchiveStatus{Revision: revision}

		var out strings.Builder
		describeRecovery(&out, c, c.Survivors()[0])
		if !strings.Contains(out.String(), want) {
			t.Errorf("with revision %d in the archive, want %q in:\n%s", revision, want, &out)
		}
	}
}

// TestRestoreProtectsSurvivors checks that a restore discards newer writes only if the user has named an earlier state.
func TestRestoreProtectsSurvivors(t *testing.T) {
	for _, c := range []struct {
		state    stateFlags
		restored int64
		// refusal is the end of the error; empty if the restore may go on.
		refusal string
	}{
		{restored: 80},
		{restored: 60, refusal: "--to-revision 60"},
		{restored: 60, state: stateFlags{revision: 60}},
		{restored: 60, state: stateFlags{branch: "b"}, refusal: "--to-revision 60 --branch b"},
		{restored: 0, refusal: "--to-time, --to-revision or --backup"},
	} {
		cmd := &cobra.Command{}
		cmd.SetErr(io.Discard)
		o := restoreOptions{state: c.state}

		err := o.checkSurvivors(cmd, withoutQuorum(time.Now()), c.restored)
		if (err == nil) != (c.refusal == "") || (err != nil && !strings.HasSuffix(err.Error(), c.refusal)) {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}

// TestRestoreProtectsStoppedMembers covers Pods that cannot start, for example with a bad image, on intact volumes.
func TestRestoreProtectsStoppedMembers(t *testing.T) {
	c := withoutQuorum(time.Now())
	c.Status.Members[5].LastKnownState = &api.LastKnownState{Revision: 85}

	var o restoreOptions
	err := o.checkSurvivors(&cobra.Command{}, c, 80)
	if err == nil || !strings.Contains(err.Error(), "demo-4 does not answer, but had the newer revision 85") {
		t.Errorf("got %v", err)
	}
}
