package page

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"raftsman.dev/api/admin"
	"raftsman.dev/cmd/internal/status"
)

// The protection section of the live page has up to three topics: backups, archive and certificates. This test enables
// them step by step in a cluster whose leader is a, and finally lets all information expire.
func TestProtection(t *testing.T) {
	w := newFakeCluster("a", "b", "c")
	// Each wanted topic is written as "{name level text [findings]}".
	wantTopics := func(v *view, want ...string) {
		t.Helper()
		if got := fmt.Sprint(v.Protection); got != "["+strings.Join(want, " ")+"]" {
			t.Errorf("Protection = %s, want %s", got, want)
		}
	}
	// A cluster without backups, archive or certificates has no topics.
	wantTopics(w.view())

	// The archive is shown if it is configured, even before the leader reports it.
	w.cluster.Archives = true
	wantTopics(w.view(), "{archive unknown unknown []}")

	// The archive is also shown if only the leader reports it.
	w.cluster.Archives = false
	w.status("a").Name = "a"
	w.status("a").Archive = &admin.Archive{Problem: "denied"}
	wantTopics(w.view(), "{archive warning unknown [a cannot archive changes: denied]}")

	// All three topics are known.
	w.status("a").Archive = &admin.Archive{Revision: 7, Until: w.now, RPOSeconds: 3, ReplayBytes: new(int64(512))}
	s := &w.cluster.Status
	s.Backups, s.Certificates = "1h old", "2d left"
	s.Pass(status.TopicBackups, "complete")
	s.Add(status.TopicCertificates, status.Warning, "", "not renewed")
	wantTopics(w.view(),
		"{backups ok 1h old []}",
		"{archive ok contains the changes up to 3s ago, revision 7; a restore replays up to 512 B []}",
		"{certificates warning 2d left [not renewed]}")

	// If the Source fails and the responses are old, all topics become unknown.
	o := w.observe()
	o.setCluster(Cluster{}, errors.New("the API server does not answer"))
	wantTopics(newView(o, false, w.now.Add(answerLifetime)),
		"{backups unknown unknown []}",
		"{archive unknown unknown [no leader answers this page]}",
		"{certificates unknown unknown []}")
}
