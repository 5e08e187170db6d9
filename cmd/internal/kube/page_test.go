package kube

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"raftsman.dev/cmd/internal/status"
)

// This test checks what the live page learns about backups and certificates, as the cluster gains an archive and a
// schedule. For each of these two topics, the page receives checks and a description (Backups or Certificates):
//   - Without a check, the page omits the topic.
//   - With a check but an empty description, the page shows the topic as unknown.
func TestPageHasBackupsAndCertificates(t *testing.T) {
	w := newFakeKube()
	describe := func() status.Cluster {
		source := pageSource{cluster: w.open(t)}
		described, err := source.describe(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if got, want := described.Archives, w.cluster.Archives(); got != want {
			t.Fatalf("Archives = %t, want %t", got, want)
		}
		return described.Status
	}

	// A new cluster uses no backups, and its certificate expiry is not known yet.
	s := describe()
	if s.Has(status.TopicBackups) {
		t.Errorf("new cluster: checks = %v, want none about backups", s.Checks)
	}
	if !s.Has(status.TopicCertificates) {
		t.Errorf("new cluster: checks = %v, want one about certificates", s.Checks)
	}
	if s.Certificates != "" {
		t.Errorf("new cluster: Certificates = %q, want empty", s.Certificates)
	}

	// Without permission to list the backups, their state is unknown.
	var forbidden pageSource
	forbidden.backups.err = errors.New("forbidden")
	checkBackupsUnknown(t, "listing forbidden", forbidden.describeProtection(w.open(t), time.Now()))

	// An archive may contain backups even though there is no RaftBackup, so the state is still unknown.
	w.addPrunedArchive()
	checkBackupsUnknown(t, "archive without a RaftBackup", describe())

	// A successful backup and an expired certificate are described.
	schedule := w.addSchedule("daily", "claim")
	schedule.Status.LastSuccessfulBackup = "daily-1"
	schedule.Status.LastSuccessfulTime = &metav1.Time{Time: time.Now().Add(-10 * time.Hour)}
	w.cluster.Status.TLS.CertificateExpirationTime = schedule.Status.LastSuccessfulTime

	s = describe()
	if want := "10h old (daily-1)"; !strings.Contains(s.Backups, want) {
		t.Errorf("Backups = %q, want it to contain %q", s.Backups, want)
	}
	if want := "expired 10h ago"; !strings.Contains(s.Certificates, want) {
		t.Errorf("Certificates = %q, want it to contain %q", s.Certificates, want)
	}

	// A late schedule causes a warning only after scheduleTolerance.
	for late, warns := range map[time.Duration]bool{scheduleTolerance / 5: false, scheduleTolerance * 12: true} {
		schedule.Status.NextScheduleTime = &metav1.Time{Time: time.Now().Add(-late)}
		s := describe()
		if want := "was due"; !strings.Contains(s.Backups, want) {
			t.Errorf("schedule %v late: Backups = %q, want it to contain %q", late, s.Backups, want)
		}
		if got := strings.Contains(fmt.Sprint(s.Checks), "not started"); got != warns {
			t.Errorf("schedule %v late: warned = %t, want %t; checks: %v", late, got, warns, s.Checks)
		}
	}

	// Backups that are older than the RaftCluster belong to an earlier cluster.
	w.cluster.CreationTimestamp = metav1.Now()
	if s := describe(); strings.Contains(s.Backups, "daily-1") {
		t.Errorf("recreated cluster: Backups = %q, want no mention of daily-1", s.Backups)
	}
}

func checkBackupsUnknown(t *testing.T, name string, s status.Cluster) {
	t.Helper()
	if !s.Has(status.TopicBackups) {
		t.Errorf("%s: checks = %v, want one about backups", name, s.Checks)
	}
	if s.Backups != "" {
		t.Errorf("%s: Backups = %q, want empty", name, s.Backups)
	}
}
