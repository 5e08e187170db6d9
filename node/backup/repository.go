package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"time"

	"raftsman.dev/node/backup/etcdfile"
	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/backup/progress"
)

// The directories of a cluster.
const (
	manifestDir = "backups"
	dataDir     = "data"
	archiveDir  = "archive"
)

// parallelReads is how many objects are read at the same time. Most are small, so their time is the store's latency.
const parallelReads = 16

var clusterPattern = regexp.MustCompile(`^[0-9a-f]{16}$`)

// Errors for an object that cannot be used, although the store works.
var (
	errMissing = errors.New("the object is missing")
	errDamaged = errors.New("the object is damaged")
)

// isLost reports whether an object cannot be used now. Another request would not help, but another object may.
func isLost(err error) bool {
	cannotBeDecoded := errors.Is(err, errDamaged) || errors.Is(err, etcdfile.ErrTooNew)
	return errors.Is(err, errMissing) || isInaccessible(err) || cannotBeDecoded
}

func isInaccessible(err error) bool { return errors.Is(err, objectstore.ErrInaccessible) }

// Repository is a location with backups and archives.
type Repository struct {
	Store objectstore.Store
	Keys  Keys
	// Progress receives a line about each step, and the progress of long ones. It may be nil.
	Progress *progress.Reporter
	// Clock returns the time of day; nil is time.Now.
	Clock func() time.Time
}

func (r Repository) now() time.Time {
	if r.Clock == nil {
		return time.Now().UTC()
	}
	return r.Clock().UTC()
}

// Location returns where the snapshot of a backup is stored.
func (r Repository) Location(m Manifest) string { return r.url(m.dataPath()) }

func (r Repository) url(object string) string { return r.Store.String() + "/" + object }

// unverified returns the repository without the keys for signatures. A writer reads the other clusters of its line with
// it, because each cluster may have a key of its own.
func (r Repository) unverified() Repository {
	r.Keys.SigningKey = nil
	r.Keys.PublicKeys = nil
	return r
}

// clusters returns the IDs of the clusters that have a directory.
func (r Repository) clusters(ctx context.Context) ([]string, error) {
	all, err := r.Store.List(ctx, "")
	if err != nil {
		return nil, err
	}

	var ids []string
	for _, o := range all {
		if isClusterDir(o) {
			ids = append(ids, o.Name)
		}
	}
	return ids, nil
}

func isClusterDir(o objectstore.Object) bool { return o.IsDir && clusterPattern.MatchString(o.Name) }

// read passes an object to use. If it is inaccessible, or use rejects it with errDamaged or errUntrusted, and the
// bucket has kept an earlier version, use gets that one: Object Lock protects versions, but does not prevent new ones.
//
// The error names the object. It matches errMissing if there is none.
func (r Repository) read(ctx context.Context, object string, use func(io.Reader) error) error {
	_, err := r.readVersion(ctx, object, use)
	return err
}

// getter opens one version of an object.
type getter func(ctx context.Context, object string) (io.ReadCloser, error)

// readVersion is read, and returns the function that opens the version which use has accepted.
func (r Repository) readVersion(ctx context.Context, object string, use func(io.Reader) error) (getter, error) {
	err := useObject(ctx, r.Store.Get, object, use)
	if errors.Is(err, errDamaged) || errors.Is(err, errUntrusted) || isInaccessible(err) {
		originalErr := useObject(ctx, r.Store.GetOriginal, object, use)
		switch {
		case originalErr == nil:
			r.Progress.Printf("%s was overwritten: using its original version", r.url(object))
			return r.Store.GetOriginal, nil
		case isInaccessible(err): // it is rarely overwritten, and often one of many
		case !isLost(originalErr) && !errors.Is(originalErr, errUntrusted):
			r.Progress.Printf("cannot read an earlier version of %s: %v", r.url(object), originalErr)
		}
	}

	if err != nil && !strings.Contains(err.Error(), object) { // the store's own errors name it
		return nil, fmt.Errorf("%s: %w", r.url(object), err)
	}
	return r.Store.Get, err
}

func useObject(ctx context.Context, get getter, object string, use func(io.Reader) error) error {
	in, err := get(ctx, object)
	if errors.Is(err, objectstore.ErrNotFound) {
		return errMissing
	}
	if err != nil {
		return err
	}
	defer in.Close()

	return use(in)
}

func second(unix int64) time.Time { return time.Unix(unix, 0).UTC() }

// format returns a time for a message.
func format(t time.Time) string {
	if t.IsZero() {
		return "an unknown time"
	}
	return t.UTC().Format(time.RFC3339)
}
