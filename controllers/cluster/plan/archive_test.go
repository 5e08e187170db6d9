package plan

import (
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/api/equality"

	"raftsman.dev/api/admin"
)

// TestIdleArchive: the status of an idle archive stays the same for hours, and shows a lag as soon as there is one.
func TestIdleArchive(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	report := func() *admin.Status {
		return &admin.Status{Revision: 7, Archive: &admin.Archive{Revision: 7, Until: now.Add(-5 * time.Second)}}
	}
	idle := archiveStatus(Spec{}, archiveStatus(Spec{}, nil, report(), now), report(), now)

	now = now.Add(10 * time.Hour)
	later := archiveStatus(Spec{}, idle, report(), now)
	if lag, known := later.Lag(now); lag != 0 || !known || !equality.Semantic.DeepEqual(later, idle) {
		t.Errorf("the status was %+v, and is %+v with a lag of %s", idle, later, lag)
	}

	for name, change := range map[string]func(*admin.Status){
		"a write":          func(r *admin.Status) { r.Revision++ },
		"a failed upload":  func(r *admin.Status) { r.Archive.Problem = "access denied" },
		"a hanging upload": func(r *admin.Status) { r.Archive.Until = now.Add(-time.Hour) },
	} {
		changed := report()
		change(changed)
		if lag, _ := archiveStatus(Spec{}, idle, changed, now).Lag(now); lag != now.Sub(changed.Archive.Until) {
			t.Errorf("after %s the lag is %s", name, lag)
		}
	}
}
