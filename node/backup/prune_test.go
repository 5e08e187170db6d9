package backup

import (
	"encoding/json"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"raftsman.dev/node/backup/objectstore"
)

const (
	testCluster = "00000000000000c1"
	day         = 24 * time.Hour
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// fixture is a repository in a directory, whose objects have chosen ages.
type fixture struct {
	Repository
	t   *testing.T
	now time.Time
}

func newFixture(t *testing.T) fixture {
	store, err := objectstore.Open(t.TempDir())
	must(t, err)
	return fixture{Repository{Store: store}, t, time.Now()}
}

func (f fixture) file(object string) string { return filepath.Join(f.Store.String(), object) }

func (f fixture) setAge(object string, age time.Duration) {
	must(f.t, os.Chtimes(f.file(object), f.now, f.now.Add(-age)))
}

func (f fixture) put(object string, content []byte, age time.Duration) {
	must(f.t, os.MkdirAll(filepath.Dir(f.file(object)), 0o700))
	must(f.t, os.WriteFile(f.file(object), content, 0o600))
	f.setAge(object, age)
}

// add stores a manifest, and data that cannot be restored. The writer's clock is wrong.
func (f fixture) add(name, schedule string, revision int64, age time.Duration) Manifest {
	m := Manifest{
		Version:   layoutVersion,
		ClusterID: testCluster,
		Name:      name,
		Schedule:  schedule,
		Revision:  revision,
		Data:      name + "-x.db.zst",
		SHA256:    "0",
		Started:   f.now.Add(9 * age),
	}

	text, err := json.Marshal(m)
	must(f.t, err)
	f.put(manifestPath(testCluster, name), text, age)
	f.put(m.dataPath(), nil, age)
	return m
}

// names returns the names in a directory of the cluster, up to their first dash or dot.
func (f fixture) names(dir string) string {
	objects, err := f.Store.List(f.t.Context(), path.Join(testCluster, dir))
	must(f.t, err)
	var names []string
	for _, o := range objects {
		names = append(names, o.Name[:strings.IndexAny(o.Name, "-.")])
	}
	return strings.Join(names, " ")
}

type lockedStore struct{ objectstore.Store }

func (lockedStore) LockPeriod() time.Duration { return 2*day + time.Hour }

func TestPrune(t *testing.T) {
	daily := [4]time.Duration{3 * day, 2 * day, day, 0}
	for name, test := range map[string]struct {
		schedules [4]string // of the backups a to d; "" is that of d
		ages      [4]time.Duration
		keep      Keep
		locked    bool
		want      string
	}{
		"no limit": {ages: daily, want: "a b c d"},
		"count":    {ages: daily, keep: Keep{Count: 2}, want: "c d"},
		"age":      {ages: daily, keep: Keep{Count: 9, MaxAge: 2 * day}, want: "b c d"},
		"never the last": {
			ages: [4]time.Duration{99 * day, 98 * day, 97 * day, 96 * day},
			keep: Keep{MaxAge: time.Second},
			want: "d",
		},
		"age from the newest": {
			ages: [4]time.Duration{99 * day, 98 * day, 97 * day, 96 * day},
			keep: Keep{MaxAge: day},
			want: "c d",
		},
		"another schedule": {
			schedules: [4]string{"other", "", "other"},
			ages:      daily,
			keep:      Keep{Count: 1},
			want:      "a c d",
		},
		"manual backups": {
			schedules: [4]string{"manual", "", "manual"},
			ages:      daily,
			keep:      Keep{Count: 2},
			want:      "a b c d",
		},
		"any schedule": {
			schedules: [4]string{AnySchedule, "", AnySchedule},
			ages:      daily,
			keep:      Keep{Count: 2},
			want:      "b c d",
		},
		"Object Lock":    {ages: daily, keep: Keep{Count: 1}, locked: true, want: "b c d"},
		"clock set back": {ages: [4]time.Duration{-3 * day, -4 * day, day, 0}, keep: Keep{Count: 2}, want: "c d"},
		"copied in some order": {
			ages: [4]time.Duration{time.Second, time.Minute, time.Hour, 0},
			keep: Keep{Count: 2},
			want: "c d",
		},
	} {
		f := newFixture(t)
		var newest Manifest
		for i, schedule := range test.schedules {
			schedule = map[string]string{"": "own", "other": "other", AnySchedule: AnySchedule}[schedule]
			newest = f.add(string(rune('a'+i)), schedule, int64(10+i), test.ages[i])
		}

		if test.locked {
			f.Store = lockedStore{f.Store}
		}

		p, err := f.Prune(t.Context(), newest, test.keep)
		if err != nil || f.names(manifestDir) != test.want || f.names(dataDir) != test.want ||
			len(p.Backups)+len(strings.Fields(test.want)) != 4 || p.Locked > 0 != test.locked {
			t.Errorf("%s: manifests %q, data %q, want %q: %+v, %v",
				name, f.names(manifestDir), f.names(dataDir), test.want, p, err)
		}
	}
}

// TestPruneKeepsALaterState: a slow backup finishes after one with a higher revision, on which the archive may depend.
func TestPruneKeepsALaterState(t *testing.T) {
	f := newFixture(t)
	f.add("later", AnySchedule, 20, time.Minute)
	if p, err := f.Prune(t.Context(), f.add("slow", "own", 10, 0), Keep{Count: 1}); err != nil || len(p.Backups) > 0 {
		t.Errorf("%+v, %v", p, err)
	}
}

func TestPruneOrphansAndSegments(t *testing.T) {
	f := newFixture(t)
	f.add("expired", "own", 5, 20*day)
	f.add("other", "other", 21, 10*day)
	f.put(f.add("damaged", "own", 25, 9*day).dataPath(), nil, 9*day)
	f.put(manifestPath(testCluster, "damaged"), []byte("{"), 9*day)
	f.put(path.Join(testCluster, dataDir, "failed-x.db.zst.tmp1"), nil, 8*day)
	f.put(path.Join(testCluster, dataDir, "running-x.db.zst.tmp1"), nil, day)
	for first := int64(1); first < 40; first += 10 {
		_, err := f.PutSegment(t.Context(), testCluster, first, first+9, SegmentHeader{}, nil)
		must(t, err)
	}

	prune := func(newest Manifest, wantFirst ...int64) {
		t.Helper()
		_, err := f.Prune(t.Context(), newest, Keep{Count: 1})
		must(t, err)
		segments, err := f.Segments(t.Context(), testCluster)
		if err != nil ||
			!slices.EqualFunc(segments, wantFirst, func(s Segment, first int64) bool { return s.First == first }) {
			t.Errorf("after %s: %+v, %v", newest.Name, segments, err)
		}
	}

	prune(f.add("own", "own", 50, 0), 21, 31)
	if got := f.names(dataDir); got != "damaged other own running" {
		t.Errorf("data %q", got)
	}

	prune(f.add("other2", "other", 60, 0), 31) // the archive continues after its last segment
}
