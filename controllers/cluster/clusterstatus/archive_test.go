package clusterstatus

import (
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/api/equality"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// If no client writes and the backup archive has everything, the archive is idle. Its status must then stay the same
// for hours, so that the operator need not write it. It must show a lag as soon as there is one.
func TestIdleArchiveStatusIsStable(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)

	// report returns the leader's report at the current time. Everything up to revision 7 is archived and restorable.
	// The last upload was 5 s ago, and the latest restorable time is a minute ago.
	report := func() *admin.Status {
		return &admin.Status{
			Revision: 7,
			Archive: &admin.Archive{
				Revision:           7,
				Until:              now.Add(-5 * time.Second),
				RestorableTime:     now.Add(-time.Minute),
				RestorableRevision: 7,
			},
		}
	}

	// It takes two reports with the same revision to recognize an idle archive.
	idle := archiveStatus(archiveStatus(nil, report()), report())

	now = now.Add(10 * time.Hour)
	later := archiveStatus(idle, report())
	if lag, known := later.Lag(now); lag != 0 || !known {
		t.Errorf("after 10 idle hours: Lag = %s, %t, want 0s, true", lag, known)
	}
	if !equality.Semantic.DeepEqual(later, idle) {
		t.Errorf("after 10 idle hours: status = %+v, want the unchanged status %+v", later, idle)
	}

	// Each of these changes ends the idle state. The lag is then the age of the restorable time, one minute. An
	// unmarked write is archived, but is not covered by a restorable time yet.
	for name, change := range map[string]func(*admin.Status){
		"a write":           func(r *admin.Status) { r.Revision++ },
		"an unmarked write": func(r *admin.Status) { r.Archive.RestorableRevision-- },
		"a failed upload":   func(r *admin.Status) { r.Archive.Problem = "access denied" },
		"a hanging upload":  func(r *admin.Status) { r.Archive.Problem = "the newest archived state is too old" },
	} {
		changed := report()
		change(changed)
		if lag, _ := archiveStatus(idle, changed).Lag(now); lag != time.Minute {
			t.Errorf("after %s: Lag = %s, want 1m0s", name, lag)
		}
	}
}

// The replay size is rounded up to whole MiB. An unknown size is omitted instead of being reported as zero.
func TestReplaySizeIsRoundedOrOmitted(t *testing.T) {
	for want, bytes := range map[string]*int64{"<nil>": nil, "0": new(int64(0)), "2Mi": new(int64(1<<20 + 1))} {
		leader := &admin.Status{Archive: &admin.Archive{ReplayBytes: bytes}}
		if got := archiveStatus(nil, leader).ReplaySize.String(); got != want {
			t.Errorf("ReplaySize = %s, want %s", got, want)
		}
	}
}

// The latest time of an idle archive is frozen, but it must not stay at a time that pruning has deleted.
func TestRestorableTimesOfAnIdleArchive(t *testing.T) {
	began := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	var status *api.ArchiveStatus
	report := func(earliest, now time.Time) {
		archive := &admin.Archive{EarliestTime: earliest, RestorableTime: now, Until: now}
		status = archiveStatus(status, &admin.Status{Archive: archive})
	}

	frozen := began.Add(time.Minute)
	for _, now := range []time.Time{began, frozen, began.Add(time.Hour)} {
		report(began, now)
	}
	if !status.EarliestRestorableTime.Time.Equal(began) || !status.LatestRestorableTime.Time.Equal(frozen) {
		t.Errorf("status = %+v, want the times %v to %v", status, began, frozen)
	}

	pruned, now := began.AddDate(0, 0, 8), began.AddDate(0, 0, 16)
	report(pruned, now)
	if !status.EarliestRestorableTime.Time.Equal(pruned) || !status.LatestRestorableTime.Time.Equal(now) {
		t.Errorf("after pruning: status = %+v, want the times %v to %v", status, pruned, now)
	}
}
