package backup

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"raftsman.dev/node/store/auth"
)

// TestRoute uses an archive with an overlap, seconds without a mark, and a gap.
func TestRoute(t *testing.T) {
	f := newFixture(t)
	f.add("old", "", 10, 2*day)
	f.add("new", "", 50, day)
	users, err := EncodeAuth(auth.New())
	must(t, err)

	for _, s := range []struct {
		first, last int64
		marks       []Mark
	}{
		{5, 20, []Mark{{Time: 100, Revision: 8}, {Time: 101, Revision: 12}, {Time: 102, Revision: 20}}},
		{15, 30, []Mark{{Time: 102, Revision: 19}, {Time: 104, Revision: 25}, {Time: 106, Revision: 25}}},
		{41, 60, []Mark{{Time: 110, Revision: 45}, {Time: 111, Revision: 55}}},
	} {
		_, err := f.PutSegment(t.Context(), testCluster, s.first, s.last, SegmentHeader{
			Marks: s.marks,
			Auth:  [][]byte{users},
		}, nil)
		must(t, err)
	}

	all, err := f.Catalogs(t.Context())
	if err != nil || !strings.Contains(all[0].String(), "revisions 10 to 30 and 50 to 60,") {
		t.Errorf("the summary hides the gap: %v, %v", all, err)
	}

	for p, want := range map[Point]string{
		{}:                                "new+1=60",
		{Backup: "old"}:                   "old+0=10",
		{Revision: 30}:                    "old+2=30",
		{Time: second(102)}:               "old+1=19",
		{Time: second(105)}:               "old+2=25",
		{Time: second(111)}:               "new+1=55",
		{Time: second(100)}:               "the backup is newer",
		{Time: second(103)}:               "does not record the state",
		{Time: second(108)}:               "does not record the state",
		{Time: second(110)}:               "gap after revision 30",
		{Backup: "old", Revision: 55}:     "gap after revision 30",
		{Time: second(112)}:               "does not have",
		{Revision: 61}:                    "does not have",
		{Backup: "none"}:                  "does not have",
		{Cluster: "00000000000000c2"}:     "does not have",
		{Time: second(102), Revision: 19}: "not both",
		{Time: time.Unix(102, 5)}:         "whole seconds",
	} {
		w, err := f.route(t.Context(), p)
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprintf("%s+%d=%d", w.base.Name, len(w.segments), w.revision)
		}
		if !strings.Contains(got, want) || (err == nil && !w.lastBackup.Equal(f.now.Add(-day))) {
			t.Errorf("%+v: %s, want %s; last backup at %v", p, got, want, w.lastBackup)
		}
	}
}

// TestRouteBesideAnUnusableCluster: a recovered cluster has an archive, but no backup yet. Its predecessor is not the
// newest state.
func TestRouteBesideAnUnusableCluster(t *testing.T) {
	f := newFixture(t)
	f.add("old", "", 10, day)
	_, err := f.PutSegment(t.Context(), "00000000000000c2", 1000, 1005, SegmentHeader{}, nil)
	must(t, err)
	if _, err := f.route(t.Context(), Point{}); err == nil || !strings.Contains(err.Error(), "set the cluster ID") {
		t.Errorf("without a cluster ID: %v", err)
	}
	if w, err := f.route(t.Context(), Point{Cluster: testCluster}); err != nil || w.revision != 10 || w.newest != 1005 {
		t.Errorf("revision %d, newest %d: %v", w.revision, w.newest, err)
	}
}
