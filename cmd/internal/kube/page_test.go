package kube

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/cmd/internal/status"
)

// These tests check what the live page learns about backups and certificates. For each of these two topics, the page
// receives checks and a description (Backups or Certificates):
//   - Without a check, the page omits the topic.
//   - With a check but an empty description, the page shows the topic as unknown.

// describeForPage returns the status that the page receives. It also checks that the page learns whether the cluster
// has an archive.
func describeForPage(t *testing.T, w *fakeKube) status.Cluster {
	t.Helper()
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

// withDailyBackup returns a cluster with an archive, and its schedule, whose backup daily-1 succeeded ten hours ago.
func withDailyBackup() (*fakeKube, *api.RaftBackupSchedule) {
	w := newFakeKube()
	w.addPrunedArchive()

	schedule := w.addSchedule("daily", "claim")
	schedule.Status.LastSuccessfulBackup = "daily-1"
	schedule.Status.LastSuccessfulTime = &metav1.Time{Time: time.Now().Add(-10 * time.Hour)}
	return w, schedule
}

// A new cluster uses no backups, and its certificate expiry is not known yet.
func TestPageOfNewCluster(t *testing.T) {
	s := describeForPage(t, newFakeKube())
	if s.Has(status.TopicBackups) {
		t.Errorf("checks = %v, want none about backups", s.Checks)
	}
	if !s.Has(status.TopicCertificates) {
		t.Errorf("checks = %v, want one about certificates", s.Checks)
	}
	if s.Certificates != "" {
		t.Errorf("Certificates = %q, want empty", s.Certificates)
	}
}

func TestPageShowsBackupsAsUnknown(t *testing.T) {
	w := newFakeKube()

	var forbidden pageSource
	forbidden.backups.err = errors.New("forbidden")
	checkBackupsUnknown(t, "listing forbidden", forbidden.describeProtection(w.open(t), time.Now()))

	// An archive may contain backups even though there is no RaftBackup.
	w.addPrunedArchive()
	checkBackupsUnknown(t, "archive without a RaftBackup", describeForPage(t, w))
}

func TestPageShowsLastBackupAndExpiredCertificate(t *testing.T) {
	w, _ := withDailyBackup()
	w.cluster.Status.TLS.CertificateExpirationTime = &metav1.Time{Time: time.Now().Add(-10 * time.Hour)}

	s := describeForPage(t, w)
	if want := "10h old (daily-1)"; !strings.Contains(s.Backups, want) {
		t.Errorf("Backups = %q, want it to contain %q", s.Backups, want)
	}
	if want := "expired 10h ago"; !strings.Contains(s.Certificates, want) {
		t.Errorf("Certificates = %q, want it to contain %q", s.Certificates, want)
	}
}

// A late schedule is always mentioned, but causes a warning only after scheduleTolerance.
func TestPageWarnsOfLateSchedule(t *testing.T) {
	for late, wantWarning := range map[time.Duration]bool{scheduleTolerance / 5: false, scheduleTolerance * 12: true} {
		w, schedule := withDailyBackup()
		schedule.Status.NextScheduleTime = &metav1.Time{Time: time.Now().Add(-late)}

		s := describeForPage(t, w)
		if want := "was due"; !strings.Contains(s.Backups, want) {
			t.Errorf("schedule %v late: Backups = %q, want it to contain %q", late, s.Backups, want)
		}
		if got := strings.Contains(fmt.Sprint(s.Checks), "not started"); got != wantWarning {
			t.Errorf("schedule %v late: warned = %t, want %t; checks: %v", late, got, wantWarning, s.Checks)
		}
	}
}

// Backups that are older than the RaftCluster belong to an earlier cluster with the same name.
func TestPageIgnoresBackupsOfEarlierCluster(t *testing.T) {
	w, _ := withDailyBackup()
	w.cluster.CreationTimestamp = metav1.Now()

	if s := describeForPage(t, w); strings.Contains(s.Backups, "daily-1") {
		t.Errorf("Backups = %q, want no mention of daily-1", s.Backups)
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
