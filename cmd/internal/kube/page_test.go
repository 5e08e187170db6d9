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

// The live page shows a topic as unknown if the topic has a check but no description.
func TestPageHasBackupsAndCertificates(t *testing.T) {
	w := newWorld()
	describe := func() status.Cluster {
		source := pageSource{cluster: w.open(t)}
		described, err := source.describe(t.Context())
		if err != nil || described.Archives != w.cluster.Archives() {
			t.Fatalf("the source returns %+v, %v", described, err)
		}
		return described.Status
	}

	// A new cluster uses no backups, and its certificate expiry is not known yet.
	if s := describe(); s.Has(status.TopicBackups) || !s.Has(status.TopicCertificates) || s.Certificates != "" {
		t.Errorf("a new cluster: want no backups and unknown certificates, got %+v", s)
	}

	// Without permission to list the backups, their state is unknown.
	var forbidden pageSource
	forbidden.backups.err = errors.New("forbidden")
	if s := forbidden.describeProtection(w.open(t), time.Now()); !s.Has(status.TopicBackups) || s.Backups != "" {
		t.Errorf("without the list: want unknown backups, got %+v", s)
	}

	// An archive may contain backups even though there is no RaftBackup, so the state is still unknown.
	w.addPrunedArchive()
	if s := describe(); !s.Has(status.TopicBackups) || s.Backups != "" {
		t.Errorf("an archive without a RaftBackup: want unknown backups, got %+v", s)
	}

	// A successful backup and an expired certificate are described.
	schedule := w.addSchedule("daily", "claim")
	schedule.Status.LastSuccessfulBackup = "daily-1"
	schedule.Status.LastSuccessfulTime = &metav1.Time{Time: time.Now().Add(-10 * time.Hour)}
	w.cluster.Status.TLS.CertificateExpirationTime = schedule.Status.LastSuccessfulTime

	s := describe()
	if !strings.Contains(s.Backups, "10h old (daily-1)") || !strings.Contains(s.Certificates, "expired 10h ago") {
		t.Errorf("backups: %q; certificates: %q", s.Backups, s.Certificates)
	}

	// A late schedule causes a warning only after scheduleTolerance.
	for late, warns := range map[time.Duration]bool{time.Minute: false, time.Hour: true} {
		schedule.Status.NextScheduleTime = &metav1.Time{Time: time.Now().Add(-late)}
		s := describe()
		if !strings.Contains(s.Backups, "was due") || strings.Contains(fmt.Sprint(s.Checks), "not started") != warns {
			t.Errorf("a schedule that is %v late: %q, %v", late, s.Backups, s.Checks)
		}
	}

	// Backups that are older than the RaftCluster belong to an earlier cluster.
	w.cluster.CreationTimestamp = metav1.Now()
	if s := describe(); strings.Contains(s.Backups, "daily-1") {
		t.Errorf("a new cluster has the backup of its predecessor: %q", s.Backups)
	}
}
