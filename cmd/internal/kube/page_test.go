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

	if s := describe(); s.Has(status.TopicBackups) || !s.Has(status.TopicCertificates) || s.Certificates != "" {
		t.Errorf("a new cluster: want no backups and unknown certificates, got %+v", s)
	}

	var forbidden pageSource
	forbidden.backups.err = errors.New("forbidden")
	if s := forbidden.describeProtection(w.open(t), time.Now()); !s.Has(status.TopicBackups) || s.Backups != "" {
		t.Errorf("without the list: want unknown backups, got %+v", s)
	}

	w.addPrunedArchive()
	if s := describe(); !s.Has(status.TopicBackups) || s.Backups != "" {
		t.Errorf("an archive without a RaftBackup: want unknown backups, got %+v", s)
	}

	schedule := w.addSchedule("daily", "claim")
	schedule.Status.LastSuccessfulBackup = "daily-1"
	schedule.Status.LastSuccessfulTime = &metav1.Time{Time: time.Now().Add(-10 * time.Hour)}
	w.cluster.Status.TLS.CertificateExpirationTime = schedule.Status.LastSuccessfulTime

	s := describe()
	if !strings.Contains(s.Backups, "10h old (daily-1)") || !strings.Contains(s.Certificates, "expired 10h ago") {
		t.Errorf("backups: %q; certificates: %q", s.Backups, s.Certificates)
	}

	for late, warns := range map[time.Duration]bool{time.Minute: false, time.Hour: true} {
		schedule.Status.NextScheduleTime = &metav1.Time{Time: time.Now().Add(-late)}
		s := describe()
		if !strings.Contains(s.Backups, "was due") || strings.Contains(fmt.Sprint(s.Checks), "not started") != warns {
			t.Errorf("a schedule that is %v late: %q, %v", late, s.Backups, s.Checks)
		}
	}

	w.cluster.CreationTimestamp = metav1.Now()
	if s := describe(); strings.Contains(s.Backups, "daily-1") {
		t.Errorf("a new cluster has the backup of its predecessor: %q", s.Backups)
	}
}
