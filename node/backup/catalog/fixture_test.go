package catalog

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/nodetest/errtest"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/store/mvcc"
	"raftsman.dev/node/version"
)

const (
	testCluster  = "00000000000000c1"
	otherCluster = "00000000000000c2"
	thirdCluster = "00000000000000c3"
	day          = 24 * time.Hour
)

var must = errtest.Must

// fixture writes synthetic backups and deltas to a repository in a temporary directory. The snapshots are placeholders
// that cannot be restored.
//
// Each object has two unrelated times. Its age determines the file's modification time, which stands for the object
// store's clock. The times inside manifests and marks stand for the cluster's clock, and are small Unix times, such as
// second 100.
//
// A fixture acts as the writer of one branch of one cluster. Methods such as rolledBackTo and restoredAs return a new
// fixture that writes another branch or cluster to the same repository.
type fixture struct {
	Repository
	t   testing.TB
	now time.Time

	// These fields are copied into each manifest.
	version      version.Version
	cluster      string
	branch       int
	ancestors    []string
	inherited    int64
	abandoned    []string
	predecessors []string
	replaces     map[string]format.End
	salvage      *format.Salvage
	keep         format.Keep
	guest        bool
	// divergedAt is the revision after which this history writes different values than the first branch. 0 means that
	// it never diverges.
	divergedAt int64
	// sameClocks makes each backup start at the time at which it is stored.
	sameClocks bool
}

func newFixture(t testing.TB) fixture {
	store, err := objectstore.Open(t.TempDir())
	must(t, err)
	return fixture{
		Repository: Repository{Store: store},
		t:          t,
		now:        time.Now(),
		version:    version.First,
		cluster:    testCluster,
		branch:     1,
	}
}

// copiedAt simulates a second running copy of the cluster, which writes different data to the same branch after the
// given revision.
func (f fixture) copiedAt(revision int64) fixture {
	f.divergedAt = revision
	return f
}

// rolledBackTo simulates a rollback to the given revision, which starts the next branch.
func (f fixture) rolledBackTo(revision int64) fixture {
	f.branch++
	return f.copiedAt(revision).withReplacedBranches()
}

// restoredAs simulates restoring f's cluster into a new cluster with the given ID.
func (f fixture) restoredAs(cluster string) fixture {
	f.ancestors = append([]string{f.cluster}, f.ancestors...)
	f.abandoned = nil
	f.cluster = cluster
	f.branch = 1
	return f.withReplacedBranches()
}

// recreatedAs is like restoredAs, but f's cluster has recorded that it has stopped for good.
func (f fixture) recreatedAs(cluster string) fixture {
	f.record(format.OwnerStopped, 0)
	next := f.restoredAs(cluster)
	next.record(format.OwnerActive, 0)
	return next
}

// abandonedFor simulates an in-place restore from a snapshot file. The new cluster replaces f's cluster, but does not
// descend from it.
func (f fixture) abandonedFor(cluster string) fixture {
	f.abandoned = append([]string{f.cluster}, f.abandoned...)
	f.ancestors = nil
	f.cluster = cluster
	f.branch = 1
	return f.withReplacedBranches()
}

// unrelated returns the writer of an independent cluster with the given ID.
func (f fixture) unrelated(cluster string) fixture {
	f.cluster = cluster
	return f
}

// withReplacedBranches records the current ends of the related branches, as the first backup of a new branch would.
func (f fixture) withReplacedBranches() fixture {
	m := format.Manifest{
		ClusterID: f.cluster,
		Branch:    f.branch,
		Ancestors: f.ancestors,
		Abandoned: f.abandoned,
		Started:   f.now,
	}
	// An empty head is behind all existing branches, so PlaceBackup starts a branch.
	_, err := f.PlaceBackup(f.t.Context(), f.catalog(), Head{}, time.Time{}, &m)
	must(f.t, err)
	f.replaces = m.Replaces
	f.predecessors = m.Predecessors
	return f
}

func (f fixture) catalog() *Catalog {
	c, err := f.Catalog(f.t.Context(), f.cluster)
	must(f.t, err)
	return c
}

// event returns the only event of a revision.
func (f fixture) event(revision int64) kv.KeyValue {
	value := "first"
	if f.divergedAt != 0 && revision > f.divergedAt {
		value = "diverged"
	}
	return kv.KeyValue{
		Key:            []byte("k"),
		Value:          []byte(value),
		CreateRevision: 2,
		ModRevision:    kv.Revision(revision),
		Version:        revision - 1,
	}
}

// historySum returns the digest of the history up to the revision, as a store would compute it.
func (f fixture) historySum(revision int64) (sum uint64) {
	for r := int64(2); r <= revision; r++ {
		sum += mvcc.EventSum(new(f.event(r)))
	}
	return sum
}

// draft returns a draft with the revisions first to last, and the given marks.
func (f fixture) draft(first, last int64, marks ...format.Mark) *format.Draft {
	draft := format.NewDraft(f.version, kv.Revision(first-1), f.historySum(first-1), f.now)
	for revision := first; revision <= last; revision++ {
		must(f.t, draft.AddEvent(f.event(revision)))
	}
	for _, m := range marks {
		must(f.t, draft.AddMark(m, auth.New()))
	}
	must(f.t, draft.SetAuth(auth.New()))
	return draft
}

// addDelta stores a delta with the revisions first to last, and the given marks.
func (f fixture) addDelta(first, last int64, marks ...format.Mark) format.Delta {
	d, err := f.PutDelta(f.t.Context(), f.cluster, f.branch, nil, f.draft(first, last, marks...))
	must(f.t, err)
	return d
}

// markAt returns a mark that maps the Unix time second to revision.
func markAt(second, revision int64) format.Mark { return format.Mark{Time: second, Revision: revision} }

func (f fixture) file(object string) string { return filepath.Join(f.Store.String(), object) }

// put stores an object, and sets its modification time to age before f.now.
func (f fixture) put(object string, content []byte, age time.Duration) {
	must(f.t, os.MkdirAll(filepath.Dir(f.file(object)), 0o700))
	must(f.t, os.WriteFile(f.file(object), content, 0o600))
	must(f.t, os.Chtimes(f.file(object), f.now, f.now.Add(-age)))
}

// addBackup stores a backup whose objects have the given age. For simplicity, the start time in the manifest is the
// Unix time that equals the revision. An empty schedule means a manual backup.
func (f fixture) addBackup(name, schedule string, revision int64, age time.Duration) format.Manifest {
	const data = "snapshot"
	m := format.Manifest{
		Version:      f.version,
		ClusterID:    f.cluster,
		Name:         name,
		Schedule:     schedule,
		Keep:         f.keep,
		Guest:        f.guest,
		Position:     format.PositionAt(kv.Revision(revision), f.historySum(revision)),
		AuthVersion:  auth.New().Version(),
		Started:      format.Second(revision),
		Branch:       f.branch,
		Ancestors:    f.ancestors,
		Inherited:    f.inherited,
		Abandoned:    f.abandoned,
		Predecessors: f.predecessors,
		Replaces:     f.replaces,
		Salvage:      f.salvage,
		Data:         name + "-x.db.zst",
		Bytes:        int64(len(data)),
		SHA256:       fmt.Sprintf("%x", sha256.Sum256([]byte(data))),
	}
	if f.sameClocks {
		m.Started = f.now.Add(-age)
	}

	text, err := f.Keys.EncodeManifest(m)
	must(f.t, err)
	f.put(format.ManifestPath(f.cluster, name), text, age)
	f.put(m.DataPath(), []byte(data), age)
	return m
}

// names lists one of the cluster's directories. It returns the names, cut at the first dash or dot, separated by
// spaces.
func (f fixture) names(dir string) string {
	objects, err := f.Store.List(f.t.Context(), path.Join(f.cluster, dir))
	must(f.t, err)

	var names []string
	for _, o := range objects {
		names = append(names, o.Name[:strings.IndexAny(o.Name, "-.")])
	}
	return strings.Join(names, " ")
}
