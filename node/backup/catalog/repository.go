package catalog

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"raftsman.dev/node/backup/etcdfile"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/progress"
	"raftsman.dev/node/shell"
)

// ParallelReads is the number of objects that are downloaded concurrently. Most objects are small, so the download time
// is dominated by the object store's latency.
const ParallelReads = 16

// ErrMissing is wrapped by the errors for an object that does not exist.
var ErrMissing = errors.New("the object is missing")

// IsLost reports whether err means that one particular object is unusable: it is missing, inaccessible, damaged, or
// in the format of another release. Retrying does not help, but the caller may be able to use another object.
func IsLost(err error) bool {
	cannotBeDecoded := errors.Is(err, format.ErrDamaged) || errors.Is(err, etcdfile.ErrTooNew)
	return errors.Is(err, ErrMissing) || IsInaccessible(err) || cannotBeDecoded || format.IsOtherFormat(err)
}

// IsInaccessible reports whether err means that access to one particular object was denied or has failed.
func IsInaccessible(err error) bool { return errors.Is(err, objectstore.ErrInaccessible) }

// Repository is a backup location, together with the keys for its backups and archives.
type Repository struct {
	Store objectstore.Store
	Keys  format.Keys
	// Progress receives a message for each step, and progress updates for long steps. It may be nil.
	Progress *progress.Reporter
	// Verdicts caches verification results, so that objects are not downloaded again. It may be nil.
	Verdicts *Verdicts
	// Clock returns the wall-clock time. If it is nil, time.Now is used.
	Clock func() time.Time
}

// Now returns the current time of r.Clock in UTC.
func (r Repository) Now() time.Time {
	if r.Clock == nil {
		return time.Now().UTC()
	}
	return r.Clock().UTC()
}

// Location returns the URL of the backup's snapshot.
func (r Repository) Location(m format.Manifest) string { return r.URL(m.DataPath()) }

// ListCommand returns the shell command that lists the repository's backups, for use in messages.
func (r Repository) ListCommand() string {
	return "raftsman backup list --from " + shell.Quote(r.Store.Location())
}

// URL returns the object's full URL or path, for use in messages.
func (r Repository) URL(object string) string { return r.Store.String() + "/" + object }

// Unverified returns a copy of r that does not verify signatures. A writer uses it to read related clusters, because
// each cluster may have its own signing key.
func (r Repository) Unverified() Repository {
	r.Keys.SigningKey = nil
	r.Keys.PublicKeys = nil
	return r
}

// Clusters returns the IDs of the clusters that have a directory in the repository.
func (r Repository) Clusters(ctx context.Context) ([]string, error) {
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

func isClusterDir(o objectstore.Object) bool { return o.IsDir && format.IsClusterID(o.Name) }

// Read opens the object and passes its content to use. If the object is inaccessible, or if use rejects it as damaged,
// untrusted or too new, Read calls use again with the object's original version, provided that the bucket has kept it.
// This is necessary because S3 Object Lock protects existing versions, but does not prevent overwriting an object with
// a new version.
//
// The error includes the object's URL. It wraps ErrMissing if the object does not exist.
func (r Repository) Read(ctx context.Context, object string, use func(io.Reader) error) error {
	err := useObject(ctx, r.Store.Get, object, use)
	rejected := errors.Is(err, format.ErrDamaged) || errors.Is(err, format.ErrUntrusted) || format.IsOtherFormat(err)
	if rejected || IsInaccessible(err) {
		originalErr := useObject(ctx, r.Store.GetOriginal, object, use)
		switch {
		case originalErr == nil:
			r.Progress.Printf("%s was overwritten: using its original version", r.URL(object))
			return nil
		case IsInaccessible(err):
			// Print nothing: an inaccessible object has rarely been overwritten, and often many objects are affected.
		case !IsLost(originalErr) && !errors.Is(originalErr, format.ErrUntrusted):
			r.Progress.Printf("cannot read an earlier version of %s: %v", r.URL(object), originalErr)
		}
	}

	return r.WithURL(object, err)
}

// WithURL prefixes err with the object's URL, unless the message already contains the object's name, as object store
// errors do. It returns nil if err is nil.
func (r Repository) WithURL(object string, err error) error {
	if err == nil || strings.Contains(err.Error(), object) {
		return err
	}
	return fmt.Errorf("%s: %w", r.URL(object), err)
}

// getter opens one version of an object.
type getter func(ctx context.Context, object string) (io.ReadCloser, error)

// useObject opens the object with get, and passes it to use. It returns ErrMissing if the object does not exist.
func useObject(ctx context.Context, get getter, object string, use func(io.Reader) error) error {
	in, err := get(ctx, object)
	if errors.Is(err, objectstore.ErrNotFound) {
		return ErrMissing
	}
	if err != nil {
		return err
	}
	defer in.Close()

	return use(in)
}

// Interrupter returns a writer that discards its input, and fails once ctx is done. Add it to a copy from a local
// directory, because file reads do not observe the context.
func Interrupter(ctx context.Context) io.Writer { return interrupter{ctx} }

type interrupter struct{ ctx context.Context }

func (i interrupter) Write(p []byte) (int, error) { return len(p), i.ctx.Err() }
