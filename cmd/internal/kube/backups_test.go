package kube

import (
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	api "raftsman.dev/api/v1beta1"
)

// A deletion must go to the target that holds the backup, and take only the RaftBackup that describes that backup.
func TestPlanDeletion(t *testing.T) {
	w := newFakeKube()
	w.addPrunedArchive()
	onClaim := &api.RaftBackup{ObjectMeta: object("old"), Spec: api.RaftBackupSpec{ClusterName: "demo"}}
	onClaim.Status = api.RaftBackupStatus{
		Conditions: []metav1.Condition{{Type: api.BackupComplete, Status: metav1.ConditionTrue}},
		Target:     &api.Location{Volume: &api.VolumeLocation{ClaimName: "backups"}},
		ClusterID:  "c1",
	}
	running := &api.RaftBackup{ObjectMeta: object("running"), Spec: onClaim.Spec}
	w.others = append(w.others, onClaim, running)
	c := w.open(t)

	for _, test := range []struct {
		name, claim, clusterID string
		wantArgs, wantClaim    string
		wantObject             bool
	}{
		{"archive-1", "", "", "delete --backup=archive-1", "", false},
		{"old", "", "", "delete --backup=old --from-cluster=c1", "backups", true},
		{"old", "", "c2", "delete --backup=old --from-cluster=c2", "backups", false},
		{"old", "other", "", "delete --backup=old", "other", false},
	} {
		d, err := c.PlanDeletion(t.Context(), BackupLocation{Claim: test.claim}, test.name, test.clusterID)
		if err != nil {
			t.Fatal(err)
		}

		claim := ""
		if volume := d.command.Target.Volume; volume != nil {
			claim = string(volume.ClaimName)
		}
		if args := strings.Join(d.command.Args, " "); args != test.wantArgs || claim != test.wantClaim {
			t.Errorf("%+v: runs %q on the claim %q", test, args, claim)
		}
		if got := d.Object != nil; got != test.wantObject {
			t.Errorf("%+v: deletes a RaftBackup = %t", test, got)
		}
	}

	_, err := c.PlanDeletion(t.Context(), BackupLocation{}, "running", "")
	if err == nil || !strings.Contains(err.Error(), "has not finished") {
		t.Errorf("deletion of a running backup: error = %v, want that it has not finished", err)
	}
}

// The plugin's Pods must get no default ID that the members lack, because the platform would reject it.
func TestAssignedIDsAreDetectedFromMembers(t *testing.T) {
	id := new(int64(1000))
	for name, test := range map[string]struct {
		members corev1.PodSecurityContext
		want    bool
	}{
		"all IDs":       {corev1.PodSecurityContext{RunAsUser: id, RunAsGroup: id, FSGroup: id}, false},
		"only the user": {corev1.PodSecurityContext{RunAsUser: id}, true},
		"no ID":         {corev1.PodSecurityContext{}, true},
	} {
		set := &appsv1.StatefulSet{ObjectMeta: object("demo")}
		set.Spec.Template.Spec = corev1.PodSpec{SecurityContext: &test.members, Containers: []corev1.Container{{}}}
		w := newFakeKube()
		w.others = append(w.others, set)

		d, err := w.open(t).operatorDefaults(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if d.AssignedIDs != test.want {
			t.Errorf("%s: AssignedIDs = %t, want %t", name, d.AssignedIDs, test.want)
		}
	}
}
