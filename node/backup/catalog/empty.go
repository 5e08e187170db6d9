package catalog

import (
	"context"
	"errors"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/objectstore"
)

// A location without a usable backup may still contain data, such as snapshots without manifests or objects behind S3
// delete markers. The user may also have specified a directory just above or below the right one. This file searches
// for such data, so that the error can tell the user where it is, and so that an empty cluster is not started by
// mistake.
//
// A repository is a location with one directory for each cluster ID, and a Catalog lists the objects of one cluster. A
// backup consists of a snapshot and a manifest.

const (
	// searchDepth is the number of directory levels that are searched below a location. It matches the operator's
	// layout, PREFIX/NAMESPACE/NAME.
	searchDepth = 3
	// Other programs may share the bucket, so the search has a time limit. It is short if the result only improves an
	// error message. If it decides whether a cluster starts empty, it allows for millions of delete markers.
	hintTimeout     = 20 * time.Second
	decisionTimeout = 15 * time.Minute
)

// errUnfinished means that the search has run out of time, and therefore has not shown that nothing is there.
var errUnfinished = errors.New("the search for deleted or misplaced backups has not finished")

// startEmptyAnyway is the way out if CheckEmpty is wrong. The API server rejects bootstrap.empty once a restore has
// begun, so the RaftCluster must be created again.
const startEmptyAnyway = "to start with an empty cluster anyway, use another location, " +
	"start the member without a restore, or delete the RaftCluster and its volume claims, " +
	"and apply it with bootstrap.empty"

var (
	// snapshotFilePattern matches the usual names of snapshot files.
	snapshotFilePattern = regexp.MustCompile(`\.db(\.zip|\.gz|\.zst)?(\.age)?$`)
	// objectPattern matches the path of a manifest, snapshot or delta at any depth.
	objectPattern = regexp.MustCompile(`(^|/)[0-9a-f]{16}/(backups|data|archive)/[^/]+$`)
)

// ExplainNoBackup returns the error to report if none of the catalogs has anything to restore. The error describes what
// the location contains instead. It wraps ErrUnreachable if the object store failed.
func (r Repository) ExplainNoBackup(ctx context.Context, all []*Catalog) error {
	for _, c := range all {
		if err := r.explainUnusable(c); err != nil {
			return err
		}
	}

	found, err := r.findHidden(ctx, all, hintTimeout)
	switch {
	case found != "":
		return fmt.Errorf("%s has no backup, but %s", r.Store, found)
	case errors.Is(err, errUnfinished):
		return fmt.Errorf("%s has no backup, and %w: check that the location is correct", r.Store, err)
	case err != nil && !IsInaccessible(err):
		return fmt.Errorf("%w: %w", ErrUnreachable, err)
	}
	return fmt.Errorf("%s has no backup: check the location", r.Store)
}

// explainUnusable returns an error if the cluster has objects that cannot be listed, read or trusted.
func (r Repository) explainUnusable(c *Catalog) error {
	switch {
	case len(c.Untrusted) > 0:
		m := slices.MaxFunc(c.Untrusted, func(a, b format.Manifest) int { return a.Stored.Compare(b.Stored) })
		return fmt.Errorf("%s has no backup that the given public keys verify: backup %s of cluster %s %s",
			r.Store, m.Name, c.Cluster, describeSigner(m))
	case len(c.Unreadable) > 0:
		return fmt.Errorf("%s has no backup whose manifest can be read: %w", r.Store, c.Unreadable[0].Err)
	}
	return c.ListErr
}

// CheckEmpty confirms that a repository without clusters is really new. It returns an error if it finds data that the
// user probably meant to restore, or if it cannot finish its search.
func (r Repository) CheckEmpty(ctx context.Context) (warnings []string, _ error) {
	found, err := r.findHidden(ctx, nil, decisionTimeout)
	switch {
	case found != "":
		return nil, fmt.Errorf("%s has no backup, but %s; %s", r.Store, found, startEmptyAnyway)
	case errors.Is(err, errUnfinished):
		return nil, fmt.Errorf("%s has no backup, but %w: remove expired delete markers and unrelated objects "+
			"from it; %s", r.Store, err, startEmptyAnyway)
	case IsInaccessible(err):
		return []string{"backups behind delete markers would not have been noticed, " +
			"because the credentials lack the permission s3:ListBucketVersions"}, nil
	case err != nil:
		// The location itself could be listed. If the server mishandles only version listings, retries never succeed.
		return nil, fmt.Errorf("%w: %w; the location lists no backup, but could not be searched for deleted ones; %s",
			ErrUnreachable, err, startEmptyAnyway)
	}
	return nil, nil
}

// findHidden searches for data that the catalogs cannot restore. It returns a description of the data and how to access
// it, or "" if it finds nothing. The error wraps objectstore.ErrInaccessible if the search was complete except for
// deleted objects, and errUnfinished if it took longer than timeout.
func (r Repository) findHidden(ctx context.Context, all []*Catalog, timeout time.Duration) (string, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, errUnfinished)
	defer cancel()

	found, err := r.search(ctx, all)
	if err != nil && errors.Is(context.Cause(ctx), errUnfinished) {
		return "", fmt.Errorf("%w within %v", errUnfinished, timeout)
	}
	return found, err
}

// search is findHidden without the time limit.
func (r Repository) search(ctx context.Context, all []*Catalog) (string, error) {
	var found []string
	deleted, deletedErr := r.Store.FindDeleted(ctx, objectPattern.MatchString)
	switch {
	case deletedErr == nil:
		cluster := path.Dir(path.Dir(deleted))
		found = append(found, fmt.Sprintf("objects in %s are behind delete markers: "+
			"remove the markers, or in Azure restore the deleted blobs", r.URL(cluster)))
	case errors.Is(deletedErr, objectstore.ErrNotFound):
		deletedErr = nil
	}

	for _, c := range all {
		found = append(found, c.describeLeftovers()...)
	}
	if len(found) > 0 {
		return strings.Join(found, "; "), nil
	}

	for _, search := range []func(context.Context) (string, error){r.searchAbove, r.searchBelow} {
		if nearby, err := search(ctx); nearby != "" || err != nil {
			return nearby, err
		}
	}
	return "", deletedErr
}

// describeLeftovers describes the remaining objects of a cluster that has no usable backup.
func (c *Catalog) describeLeftovers() []string {
	var found []string
	isIncomplete := func(o objectstore.Object) bool { return !format.IsSnapshot(o.Name) }
	snapshots := slices.DeleteFunc(slices.Clone(c.Orphans), isIncomplete)
	if len(snapshots) > 0 {
		newest := slices.MaxFunc(snapshots, func(a, b objectstore.Object) int { return a.Modified.Compare(b.Modified) })
		found = append(found, fmt.Sprintf("%d snapshots have no manifest: to restore the newest, taken at %s, %s %s",
			len(snapshots), format.Time(newest.Modified), chooseFile,
			path.Join(c.Cluster, format.DataDir, newest.Name)))
	}

	if c.untrustedDeltas > 0 {
		found = append(found, fmt.Sprintf("%d deltas of cluster %s are not signed by the given keys",
			c.untrustedDeltas, c.Cluster))
	}
	return append(found, c.describeUnknown(time.Time{})...)
}

// searchAbove checks whether the user has specified a directory inside a repository. Unrelated repositories may be
// nested, so it searches only as far up as these common mistakes require:
//
//	specified location                   levels up
//	REPOSITORY/anything                  1
//	REPOSITORY/CLUSTER/backups           2
//	NAMESPACE/NAME/NAMESPACE/NAME        2; the prefix already contains what the operator appends
func (r Repository) searchAbove(ctx context.Context) (string, error) {
	dirs := []string{".."}
	names := strings.Split(strings.TrimRight(r.Store.String(), "/"), "/")
	n := len(names)
	isInCluster := n >= 2 && format.IsClusterID(names[n-2])
	isRepeated := n >= 4 && slices.Equal(names[n-4:n-2], names[n-2:])
	if isInCluster || isRepeated {
		dirs = append(dirs, "../..")
	}

	for _, dir := range dirs {
		objects, err := r.listIfAccessible(ctx, dir)
		if err != nil {
			return "", err
		}
		if found, err := r.describeRepository(ctx, dir, objects); found != "" || err != nil {
			return found, err
		}
	}
	return "", nil
}

// searchBelow searches the location breadth-first for a repository or a snapshot file.
func (r Repository) searchBelow(ctx context.Context) (string, error) {
	dirs := []string{""}
	for len(dirs) > 0 {
		dir := dirs[0]
		dirs = dirs[1:]
		objects, err := r.listIfAccessible(ctx, dir)
		if err != nil {
			return "", err
		}
		if found, err := r.describeRepository(ctx, dir, objects); found != "" || err != nil {
			return found, err
		}

		for _, o := range objects {
			name := path.Join(dir, o.Name)
			switch {
			case !o.IsDir && snapshotFilePattern.MatchString(o.Name) && !format.IsStray(o.Name):
				return "it has snapshot files: to restore one, " + chooseFile + " its path, such as " + name, nil
			case o.IsDir && strings.Count(name, "/") < searchDepth:
				dirs = append(dirs, name)
			}
		}
	}
	return "", nil
}

// describeRepository returns a hint to use dir if its entries show that it is a repository. It returns "" otherwise,
// and for the location itself.
func (r Repository) describeRepository(ctx context.Context, dir string, entries []objectstore.Object) (string, error) {
	if dir == "" {
		return "", nil
	}
	scheme, location := "", r.Store.String()
	if before, after, isURL := strings.Cut(location, "://"); isURL { // path.Join would remove one of the slashes
		scheme, location = before+"://", after
	}

	// Other programs also use 16 hexadecimal digits as directory names, so check the subdirectories too.
	candidates := slices.DeleteFunc(slices.Clone(entries), func(o objectstore.Object) bool { return !isClusterDir(o) })
	isOfCluster := func(o objectstore.Object) bool {
		return o.IsDir && (o.Name == format.ManifestDir || o.Name == format.ArchiveDir)
	}
	for _, cluster := range candidates {
		inside, err := r.listIfAccessible(ctx, path.Join(dir, cluster.Name))
		if err != nil {
			return "", err
		}
		if slices.ContainsFunc(inside, isOfCluster) {
			return scheme + path.Join(location, dir) + " has cluster " + cluster.Name + ": use that location", nil
		}
	}
	return "", nil
}

// listIfAccessible lists dir, and treats it as empty if the credentials do not grant access to it.
func (r Repository) listIfAccessible(ctx context.Context, dir string) ([]objectstore.Object, error) {
	if err := ctx.Err(); err != nil { // a store in a file system ignores ctx
		return nil, err
	}

	objects, err := r.Store.List(ctx, dir)
	if IsInaccessible(err) {
		return nil, nil
	}
	return objects, err
}
