package kube

import (
	"strings"
	"testing"
	"time"

	api "raftsman.dev/api/v1beta1"
)

func TestReplaceAnnotatesMemberID(t *testing.T) {
	c := newFakeKube().open(t)
	m, err := c.Replaceable("demo-1")
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Replace(t.Context(), m); err != nil {
		t.Fatal(err)
	}
	if got, want := c.Annotations[api.AnnotationReplaceMember], "id1"; got != want {
		t.Fatalf("annotation = %q, want %q", got, want)
	}

	// A second request would overwrite the annotation, and so cancel the first one.
	const want = "demo-1 is still pending"
	if _, err := c.Replaceable("demo-2"); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("Replaceable(demo-2): error = %v, want one that contains %q", err, want)
	}
}

// An on-demand backup goes to the claim or the schedule that the options specify, or else to the target of the
// cluster's only schedule, or else to spec.backup. The schedule "a" writes to the claim "of-a". Schedules of other
// clusters must be ignored.
func TestBackupTarget(t *testing.T) {
	tests := []struct {
		schedules []string
		options   BackupOptions
		want      string // the target claim, "inherited" for spec.backup, or "" for an error
	}{
		{nil, BackupOptions{}, "inherited"},
		{nil, BackupOptions{Schedule: "a"}, ""},
		{[]string{"a"}, BackupOptions{}, "of-a"},
		{[]string{"a"}, BackupOptions{Claim: "own"}, "own"},
		{[]string{"a", "b"}, BackupOptions{}, ""},
		{[]string{"a", "b"}, BackupOptions{Schedule: "b"}, "of-b"},
	}

	for _, test := range tests {
		w := newFakeKube()
		w.cluster.Spec.Backup = &api.BackupSpec{}
		w.addSchedule("foreign", "of-another-cluster").Spec.Backup.ClusterName = "other"
		for _, name := range test.schedules {
			w.addSchedule(name, "of-"+name)
		}

		got := ""
		backup, err := w.open(t).CreateBackup(t.Context(), test.options, time.Now())
		switch {
		case err == nil && backup.Spec.Target == nil:
			got = "inherited"
		case err == nil:
			got = string(backup.Spec.Target.Volume.ClaimName)
		}
		if got != test.want {
			t.Errorf("schedules %q, options %+v: target = %q (error: %v), want %q",
				test.schedules, test.options, got, err, test.want)
		}
	}
}
