package kube

import (
	"errors"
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

	if s := describe(); s.Has(topicBackups) || !s.Has(status.TopicCertificates) || s.Certificates != "" {
		t.Errorf("a new cluster: want no backups and unknown certificates, got %+v", s)
	}

	var forbidden pageSource
	forbidden.backups.err = errors.New("forbidden")
	if s := forbidden.describeProtection(w.open(t), time.Now()); !s.Has(topicBackups) || s.Backups != "" {
		t.Errorf("without the list: want unknown backups, got %+v", s)
	}

	w.addPrunedArchive()
	if s := describe(); !s.Has(topicBackups) || s.Backups != "" {
		t.Errorf("an archive without a RaftBackup: want unknown backups, got %+v", s)
	}

	schedule := w.addSchedule("daily", "claim")
	schedule.Status.LastSuccessfulBackup = "daily-1"
	schedule.Status.LastSuccessfulTime = &metav1.Time{Time: time.Now().Add(-10 * time.Hour)}
	w.cluster.Status.TLS.CertificatesExpireAt = schedule.Status.LastSuccessfulTime

	s := describe()
	if !strings.Contains(s.Backups, "10h old (daily-1)") || !strings.Contains(s.Certificates, "expired 10h ago") {
		t.Errorf("backups: %q; certificates: %q", s.Backups, s.Certificates)
	}
}
