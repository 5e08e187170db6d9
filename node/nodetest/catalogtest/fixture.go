package catalogtest

import (
	"crypto/ed25519"
	"crypto/sha256"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/nodetest/errtest"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/store/mvcc"
	"raftsman.dev/node/version"
)

// Messages and routes abbreviate these cluster IDs as c1, c2 and c3.
const (
	Cluster      = "00000000000000c1"
	OtherCluster = "00000000000000c2"
	ThirdCluster = "00000000000000c3"
)

// Day is the usual unit of the objects' ages.
const Day = 24 * time.Hour

// Fixture writes synthetic backups and deltas to a repository in a temporary directory. The snapshots are placeholders
// that cannot be restored.
//
// Each object has two unrelated times. Its age determines the file's modification time, which stands for the object
// store's clock. The times inside manifests and marks stand for the cluster's clock, and are small Unix times, such as
// second 100.
//
// A fixture acts as the writer of one branch of one cluster. Methods such as RolledBackTo and RestoredAs return a new
// fixture that writes another branch or cluster to the same repository.
type Fixture struct {
	catalog.Repository
	T     testing.TB
	Began time.Time

	// These fields are copied into each manifest.
	Version      version.Version
	Cluster      string
	Branch       int
	Ancestors    []string
	Inherited    int64
	Abandoned    []string
	predecessors []string
	Replaces     map[string]format.End
	Salvage      *format.Salvage
	Keep         format.Keep
	guest        bool
	// divergedAt is the revision after which this history writes different values than the first branch. 0 means that
	// it never diverges.
	divergedAt int64
	// SameClocks makes each backup start at the time at which it is stored.
	SameClocks bool
}

// New returns the writer of the first branch of Cluster, in an empty location.
func New(t testing.TB) Fixture {
	store, err := objectstore.Open(t.TempDir())
	errtest.Must(t, err)
	return Fixture{
		Repository: catalog.Repository{Store: store},
		T:          t,
		Began:      time.Now(),
		Version:    version.First,
		Cluster:    Cluster,
		Branch:     1,
	}
}

// CopiedAt simulates a second running copy of the cluster, which writes different data to the same branch after the
// given revision.
func (f Fixture) CopiedAt(revision int64) Fixture {
	f.divergedAt = revision
	return f
}

// RolledBackTo simulates a rollback to the given revision, which starts the next branch.
func (f Fixture) RolledBackTo(revision int64) Fixture {
	f.Branch++
	return f.CopiedAt(revision).WithReplacedBranches()
}

// RestoredAs simulates restoring f's cluster into a new cluster with the given ID.
func (f Fixture) RestoredAs(cluster string) Fixture {
	f.Ancestors = append([]string{f.Cluster}, f.Ancestors...)
	f.Abandoned = nil
	f.Cluster = cluster
	f.Branch = 1
	return f.WithReplacedBranches()
}

// RecreatedAs is like RestoredAs, but f's cluster has recorded that it has stopped for good.
func (f Fixture) RecreatedAs(cluster string) Fixture {
	f.Record(format.OwnerStopped, 0)
	next := f.RestoredAs(cluster)
	next.Record(format.OwnerActive, 0)
	return next
}

// AbandonedFor simulates an in-place restore from a snapshot file. The new cluster replaces f's cluster, but does not
// descend from it.
func (f Fixture) AbandonedFor(cluster string) Fixture {
	f.Abandoned = append([]string{f.Cluster}, f.Abandoned...)
	f.Ancestors = nil
	f.Cluster = cluster
	f.Branch = 1
	return f.WithReplacedBranches()
}

// Unrelated returns the writer of an independent cluster with the given ID.
func (f Fixture) Unrelated(cluster string) Fixture {
	f.Cluster = cluster
	return f
}

// WithReplacedBranches records the current ends of the related branches, as the first backup of a new branch would.
func (f Fixture) WithReplacedBranches() Fixture {
	m := format.Manifest{
		ClusterID: f.Cluster,
		Branch:    f.Branch,
		Ancestors: f.Ancestors,
		Abandoned: f.Abandoned,
		Started:   f.Began,
	}
	// An empty head is behind all existing branches, so PlaceBackup starts a branch.
	_, err := f.PlaceBackup(f.T.Context(), f.List(), catalog.Head{}, time.Time{}, &m)
	errtest.Must(f.T, err)
	f.Replaces = m.Replaces
	f.predecessors = m.Predecessors
	return f
}

// List returns the catalog of f's cluster.
func (f Fixture) List() *catalog.Catalog {
	c, err := f.Catalog(f.T.Context(), f.Cluster)
	errtest.Must(f.T, err)
	return c
}

// event returns the only event of a revision.
func (f Fixture) event(revision int64) kv.KeyValue {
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

// HistorySum returns the digest of the history up to the revision, as a store would compute it.
func (f Fixture) HistorySum(revision int64) (sum uint64) {
	for r := int64(2); r <= revision; r++ {
		sum += mvcc.EventSum(new(f.event(r)))
	}
	return sum
}

// Draft returns a draft with the revisions first to last, and the given marks.
func (f Fixture) Draft(first, last int64, marks ...format.Mark) *format.Draft {
	draft := format.NewDraft(f.Version, kv.Revision(first-1), f.HistorySum(first-1), f.Began)
	for revision := first; revision <= last; revision++ {
		errtest.Must(f.T, draft.AddEvent(f.event(revision)))
	}
	for _, m := range marks {
		errtest.Must(f.T, draft.AddMark(m, auth.New()))
	}
	errtest.Must(f.T, draft.SetAuth(auth.New()))
	return draft
}

// AddDelta stores a delta with the revisions first to last, and the given marks.
func (f Fixture) AddDelta(first, last int64, marks ...format.Mark) format.Delta {
	d, err := f.PutDelta(f.T.Context(), f.Cluster, f.Branch, nil, f.Draft(first, last, marks...))
	errtest.Must(f.T, err)
	return d
}

// MarkAt returns a mark that maps the Unix time second to revision.
func MarkAt(second, revision int64) format.Mark { return format.Mark{Time: second, Revision: revision} }

// File returns the path of the object's file.
func (f Fixture) File(object string) string { return filepath.Join(f.Store.String(), object) }

// Put stores an object, and sets its modification time to age before f.Began.
func (f Fixture) Put(object string, content []byte, age time.Duration) {
	errtest.Must(f.T, os.MkdirAll(filepath.Dir(f.File(object)), 0o700))
	errtest.Must(f.T, os.WriteFile(f.File(object), content, 0o600))
	errtest.Must(f.T, os.Chtimes(f.File(object), f.Began, f.Began.Add(-age)))
}

// AddBackup stores a backup whose objects have the given age. For simplicity, the start time in the manifest is the
// Unix time that equals the revision. An empty schedule means a manual backup.
func (f Fixture) AddBackup(name, schedule string, revision int64, age time.Duration) format.Manifest {
	const data = "snapshot"
	m := format.Manifest{
		Version:      f.Version,
		ClusterID:    f.Cluster,
		Name:         name,
		Schedule:     schedule,
		Keep:         f.Keep,
		Guest:        f.guest,
		Position:     format.PositionAt(kv.Revision(revision), f.HistorySum(revision)),
		AuthVersion:  auth.New().Version(),
		Started:      format.Second(revision),
		Branch:       f.Branch,
		Ancestors:    f.Ancestors,
		Inherited:    f.Inherited,
		Abandoned:    f.Abandoned,
		Predecessors: f.predecessors,
		Replaces:     f.Replaces,
		Salvage:      f.Salvage,
		Data:         name + "-x.db.zst",
		Bytes:        int64(len(data)),
		SHA256:       fmt.Sprintf("%x", sha256.Sum256([]byte(data))),
	}
	if f.SameClocks {
		m.Started = f.Began.Add(-age)
	}

	text, err := f.Keys.EncodeManifest(m)
	errtest.Must(f.T, err)
	f.Put(format.ManifestPath(f.Cluster, name), text, age)
	f.Put(m.DataPath(), []byte(data), age)
	return m
}

// Names lists one of the cluster's directories. It returns the names, cut at the first dash or dot, separated by
// spaces.
func (f Fixture) Names(dir string) string {
	objects, err := f.Store.List(f.T.Context(), path.Join(f.Cluster, dir))
	errtest.Must(f.T, err)

	var names []string
	for _, o := range objects {
		names = append(names, o.Name[:strings.IndexAny(o.Name, "-.")])
	}
	return strings.Join(names, " ")
}

// Record makes f's cluster the owner in the given state, with a record of the given age.
func (f Fixture) Record(state format.OwnerState, age time.Duration) {
	o, err := f.Owner(f.T.Context())
	errtest.Must(f.T, err)
	o, err = f.Resume(f.T.Context(), o, f.Cluster)
	errtest.Must(f.T, err)

	o.State = state
	text, err := format.EncodeOwnership(o)
	errtest.Must(f.T, err)
	f.Put(format.OwnerPath(o.Number), text, age)
}

// AsGuest returns a writer whose manifests record that it does not own the location.
func (f Fixture) AsGuest() Fixture {
	f.guest = true
	return f
}

// FlipLastBit damages the object without changing its size.
func (f Fixture) FlipLastBit(object string) {
	content, err := os.ReadFile(f.File(object))
	errtest.Must(f.T, err)
	content[len(content)-1] ^= 1
	f.Put(object, content, 0)
}

// NewSigningKey generates a key pair for signing backups.
func NewSigningKey(t testing.TB) (ed25519.PublicKey, ed25519.PrivateKey) {
	public, private, err := ed25519.GenerateKey(nil)
	errtest.Must(t, err)
	return public, private
}

// NewScheduled returns a repository with five daily backups, and the deltas between them. Backup a belongs to the given
// schedule, and the others belong to the schedule "own", which the tests prune:
//
//	backup        a    b    c    d    e
//	revision      10   20   30   40   50
//	age in days   4    3    2    1    0
func NewScheduled(t *testing.T, schedule string) (f Fixture, newest format.Manifest) {
	f = New(t)
	for i, name := range strings.Split("abcde", "") {
		revision := int64(10 * (i + 1))
		newest = f.AddBackup(name, schedule, revision, time.Duration(4-i)*Day)
		f.AddDelta(revision+1, revision+10)
		schedule = "own"
	}
	return f, newest
}

// UnusedWarnings returns the warnings about newer data that a restore to p would print.
func (f Fixture) UnusedWarnings(p catalog.Point) string {
	f.T.Helper()
	route, err := f.FindRoute(f.T.Context(), p)
	errtest.Must(f.T, err)
	return strings.Join(route.Unused(f.Began, route.Branch.End.AuthVersion), "; ")
}
