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
	const (
		specBackup = "spec.backup" // the RaftBackup has no target of its own
		rejected   = "an error"
	)
	tests := map[string]struct {
		schedules []string
		options   BackupOptions
		want      string // the target claim, specBackup or rejected
	}{
		"no schedule": {
			want: specBackup,
		},
		"the specified schedule does not exist": {
			options: BackupOptions{Schedule: "a"},
			want:    rejected,
		},
		"one schedule": {
			schedules: []string{"a"},
			want:      "of-a",
		},
		"a specified claim overrides the schedule": {
			schedules: []string{"a"},
			options:   BackupOptions{Claim: "own"},
			want:      "own",
		},
		"two schedules are ambiguous": {
			schedules: []string{"a", "b"},
			want:      rejected,
		},
		"one of two schedules is specified": {
			schedules: []string{"a", "b"},
			options:   BackupOptions{Schedule: "b"},
			want:      "of-b",
		},
	}

	for name, test := range tests {
		w := newFakeKube()
		w.cluster.Spec.Backup = &api.BackupSpec{}
		w.addSchedule("foreign", "of-another-cluster").Spec.Backup.ClusterName = "other"
		for _, schedule := range test.schedules {
			w.addSchedule(schedule, "of-"+schedule)
		}

		got := rejected
		backup, err := w.open(t).CreateBackup(t.Context(), test.options, time.Now())
		switch {
		case err == nil && backup.Spec.Target == nil:
			got = specBackup
		case err == nil:
			got = string(backup.Spec.Target.Volume.ClaimName)
		}
		if got != test.want {
			t.Errorf("%s: target = %q (error: %v), want %q", name, got, err, test.want)
		}
	}
}
