package catalog_test

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"os"
	"path"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	. "raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/nodetest/catalogtest"
)

// inDir returns a fixture for the directory dir, relative to f's location.
func inDir(f fixture, dir string) fixture {
	store, err := objectstore.Open(f.File(dir))
	must(f.T, err)
	f.Store = store
	return f
}

// wantNotEmpty checks that a restore fails with an error that contains want, which points to the data. If the location
// has no clusters, CheckEmpty must fail in the same way, so that no empty cluster is started.
func wantNotEmpty(f fixture, want string) {
	f.T.Helper()
	_, err := f.FindRoute(f.T.Context(), Point{})
	errs := []error{err}

	clusters, err := f.Clusters(f.T.Context())
	must(f.T, err)
	if len(clusters) == 0 {
		_, err := f.CheckEmpty(f.T.Context())
		errs = append(errs, err)
	}

	for _, err := range errs {
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "check the location") {
			f.T.Errorf("location %s: error = %v, want a specific hint that contains %q", f.Store, err, want)
		}
	}
}

// inAzure is a store that reports the URL of an Azure container as its location.
type inAzure struct{ objectstore.Store }

func (inAzure) String() string { return "azblob://backups/shop" }

// The location that the error suggests is a complete URL.
func TestSuggestedLocationKeepsItsScheme(t *testing.T) {
	f := catalogtest.New(t)
	inDir(f, "db").AddBackup("a", "", 10, day)
	f.Store = inAzure{f.Store}
	wantNotEmpty(f, "azblob://backups/shop/db has cluster")
}

// If the backups are just above or below the specified location, the error points to them. Backups in a sibling
// directory are ignored.
func TestErrorPointsToBackupsAboveOrBelowTheLocation(t *testing.T) {
	top := catalogtest.New(t)
	f := inDir(top, "prod/shop/db")
	f.AddBackup("a", "", 10, day)
	f.Put("../0123456789abcdef/of another program", nil, 0)

	// These locations are up to three levels above the repository, or inside it. "shop/db" repeats the end of the path,
	// as happens if the prefix already contains the namespace and name that the operator appends.
	for _, dir := range []string{"..", "../..", "../../..", testCluster, testCluster + "/backups", "more", "shop/db"} {
		wantNotEmpty(inDir(f, dir), f.Store.String()+" has cluster")
	}

	// These locations are next to the repository, or too deep inside it to be a plausible mistake.
	for _, dir := range []string{"../other", "../../other/db", "default/demo"} {
		warnings, err := inDir(f, dir).CheckEmpty(t.Context())
		if err != nil || len(warnings) > 0 {
			t.Errorf("CheckEmpty of %s: warnings %q, error %v, want none", dir, warnings, err)
		}
		inDir(f, dir).WantRoutes(map[Point]string{{}: "has no backup: check the location"})
	}
}

// If a location has snapshots but no manifests, the error explains how to restore a snapshot as a file.
func TestSnapshotsWithoutManifests(t *testing.T) {
	f := catalogtest.New(t)
	f.AddBackup("z", "", 10, 2*day)
	newest := f.AddBackup("a", "", 20, day)
	must(t, os.RemoveAll(f.File(path.Join(testCluster, format.ManifestDir))))

	// The hint is the same with and without an archive.
	remedy := "the file field) to " + newest.DataPath()
	wantNotEmpty(f, remedy)
	f.AddDelta(21, 30)
	wantNotEmpty(f, remedy)
}

// A location with etcd's snapshot files does not count as empty, but a location with unrelated files does.
func TestSnapshotFilesMakeALocationNonEmpty(t *testing.T) {
	ofEtcd := inDir(catalogtest.New(t), "backups")
	ofEtcd.Put("README.txt", nil, 0)
	_, err := ofEtcd.CheckEmpty(t.Context())
	must(t, err)
	ofEtcd.Put("daily/etcd.db.gz", nil, 0)
	wantNotEmpty(ofEtcd, "such as daily/etcd.db.gz")
}

// markerStore simulates a versioned bucket with one object behind a delete marker. If err is set, the search for
// deleted objects fails.
type markerStore struct {
	objectstore.Store
	deleted string
	err     error
}

func (s markerStore) FindDeleted(_ context.Context, matches func(string) bool) (string, error) {
	if s.err == nil && !matches(s.deleted) {
		return "", objectstore.ErrNotFound
	}
	return s.deleted, s.err
}

// A location does not count as empty if it has backups behind S3 delete markers.
func TestBackupsBehindDeleteMarkers(t *testing.T) {
	f := catalogtest.New(t)
	empty := f.Store
	f.Store = markerStore{Store: empty, deleted: format.ManifestPath(testCluster, "a")}
	wantNotEmpty(f, testCluster+" are behind delete markers")

	// Deleted objects of other programs do not matter.
	f.Store = markerStore{Store: empty, deleted: "of another program"}
	_, err := f.CheckEmpty(t.Context())
	must(t, err)

	// Without the permission to search, the location counts as empty, with a warning.
	f.Store = markerStore{Store: empty, err: objectstore.ErrInaccessible}
	warnings, err := f.CheckEmpty(t.Context())
	must(t, err)
	catalogtest.WantContains(t, warnings, "s3:ListBucketVersions")

	// Any other failure is an error that can be retried. It may also be permanent, so it says how to start anyway.
	for _, failure := range []error{syscall.ECONNRESET, errors.New("unrecognized option:Surprise")} {
		f.Store = markerStore{Store: empty, err: failure}
		_, err := f.CheckEmpty(t.Context())
		if !errors.Is(err, ErrUnreachable) {
			t.Errorf("CheckEmpty after a failed search: error = %v, want ErrUnreachable", err)
		}
		catalogtest.WantContains(t, err, "bootstrap.empty")
	}
}

// The directories of other programs neither hide a repository, nor prevent an empty start, however many there are.
func TestBackupsBehindManyDirectories(t *testing.T) {
	for name, pattern := range map[string]string{
		"next to the repository": "a%03d/file",
		"that resemble clusters": "db/%016x/file",
	} {
		t.Run(name, func(t *testing.T) {
			f := inDir(catalogtest.New(t), "location")
			for i := range 150 {
				f.Put(fmt.Sprintf(pattern, i), nil, 0)
			}
			_, err := f.CheckEmpty(t.Context())
			must(t, err)

			inDir(f, "db").AddBackup("a", "", 10, day)
			wantNotEmpty(f, "db has cluster "+testCluster)
		})
	}
}

// endlessStore simulates a bucket with so many versions that a search for deleted objects does not finish.
type endlessStore struct{ objectstore.Store }

func (endlessStore) FindDeleted(ctx context.Context, _ func(string) bool) (string, error) {
	<-ctx.Done()
	return "", ctx.Err()
}

// A search that runs out of time has not shown that the location is empty. The error says how to start anyway, and is
// not ErrUnreachable, because a retry would not get any further.
func TestUnfinishedSearchIsNotEmpty(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := catalogtest.New(t)
		f.Store = endlessStore{f.Store}
		wantNotEmpty(f, "has not finished")

		_, err := f.CheckEmpty(t.Context())
		catalogtest.WantContains(t, err, "bootstrap.empty")
		if errors.Is(err, ErrUnreachable) {
			t.Errorf("CheckEmpty: error = %v, want no ErrUnreachable", err)
		}
	})
}

// If no backup is trusted, the error shows the signer's public key in the form that the custom resources use. The same
// text also works as a key file.
func TestUntrustedBackupErrorShowsAUsableKey(t *testing.T) {
	f := catalogtest.New(t)
	_, f.Keys.SigningKey = catalogtest.NewSigningKey(t)
	f.AddBackup("a", "", 10, day)

	other, _ := catalogtest.NewSigningKey(t)
	f.Keys = format.Keys{PublicKeys: []ed25519.PublicKey{other}}
	_, err := f.FindRoute(t.Context(), Point{})
	// The prefix is the base64 form of the DER header of an Ed25519 public key.
	key := regexp.MustCompile(`MCowBQYDK2VwAyEA[A-Za-z0-9+/]{43}=`).FindString(fmt.Sprint(err))

	f.Put("key", []byte(key), 0)
	must(t, f.Keys.ReadPublicKeys(f.File("key")))
	f.WantRoutes(map[Point]string{{}: "a+0=10"})
}

// A restore warns about an earlier cluster's branch, unless the restored cluster includes all of that branch's writes.
// The branch ends at revision 30, and the test varies the revision that the next cluster started from.
func TestUnusedReportsWritesOfEarlierClusters(t *testing.T) {
	for inherited, want := range map[int64]string{
		10: "c1-1 has writes up to revision 30",
		30: "",
		35: "", // a surviving member had writes that were not archived
		0:  "c1-1 may have writes",
	} {
		first := catalogtest.New(t)
		first.AddBackup("a", "", 10, 3*day)
		first.AddDelta(11, 30)

		next := first.RestoredAs(otherCluster)
		next.Inherited = inherited
		next.AddBackup("b", "", 100, 2*day)
		last := next.RestoredAs(thirdCluster)
		last.Inherited = 100
		last.AddBackup("c", "", 200, day)

		got := last.UnusedWarnings(Point{})
		if want == "" && got != "" {
			t.Errorf("started from revision %d: warnings = %q, want none", inherited, got)
		}
		if !strings.Contains(got, want) {
			t.Errorf("started from revision %d: warnings = %q, want %q", inherited, got, want)
		}
	}
}

// If the same cluster is restored twice, the second restored cluster lacks the writes of the first, and a restore warns
// about them.
func TestUnusedReportsASiblingCluster(t *testing.T) {
	first := catalogtest.New(t)
	first.AddBackup("a", "", 10, 3*day)
	first.Inherited = 10
	first.RestoredAs(otherCluster).AddBackup("b", "", 100, 2*day)
	first.RestoredAs(thirdCluster).AddBackup("c", "", 200, day)
	catalogtest.WantContains(t, first.UnusedWarnings(Point{}), "c2-1 has another history")
}
