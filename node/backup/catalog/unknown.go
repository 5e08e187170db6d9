package catalog

import (
	"context"
	"fmt"
	"path"
	"time"

	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/version"
)

// A cluster's directory may hold objects whose names this release does not understand, for example because another
// release wrote them. Unless such an object is known to be harmless (format.IsStray), it may hold any state that the
// cluster had before the object was written, and it may depend on any other object:
//
//	restore of the newest state  fails if the object is newer than all usable objects of the branch
//	any other restore            reports the object if it is newer than the restored state
//	a check                      reports the object
//	pruning                      deletes nothing from the cluster
//
// Two places are exceptions. Objects in the data directory count only through a manifest, and no release may store a
// file directly in the cluster's directory, where people put files such as SHA256SUMS. Such "extras" are reported and
// kept, but stop neither a restore nor pruning.

// unknownObjects summarizes objects whose names cannot be decoded. Its size does not depend on their number.
type unknownObjects struct {
	count int
	// newest is the path of the object that was written last, and stored is that time on the object store's clock.
	newest string
	stored time.Time
	// unsupported is set if the name of any object specifies a cluster version that this release does not support.
	unsupported error
}

// since returns an error that describes the objects, or nil if none of them was stored at or after t.
func (u unknownObjects) since(t time.Time) error {
	if u.count == 0 || u.stored.Before(t) {
		return nil
	}

	objects := fmt.Sprintf("%.400q, written at %s", u.newest, format.Time(u.stored))
	if u.count > 1 {
		objects += fmt.Sprintf(" as the newest of %d such objects", u.count)
	}
	if u.unsupported != nil {
		return fmt.Errorf("the archive has deltas of a later release, such as %s: %w", objects, u.unsupported)
	}
	return fmt.Errorf("%s: %w, or move it out of the location if it is not from Raftsman",
		objects, format.ErrUnknownFormat)
}

// addUnknown records the entry o of the directory dir in u, unless it is harmless. cause is the error from decoding
// its name, if any. A directory stands for the objects in it, because a bucket has no times for directories.
func (r Repository) addUnknown(
	ctx context.Context, u *unknownObjects, dir string, o objectstore.Object, cause error,
) error {
	if format.IsStray(o.Name) {
		return nil
	}

	name := path.Join(dir, o.Name)
	if o.IsDir {
		err := r.each(ctx, name, func(inner objectstore.Object) error { return r.addUnknown(ctx, u, name, inner, nil) })
		if !IsInaccessible(err) {
			return err
		}
		o.Modified = r.Now() // the directory may hold anything
	}

	if u.count == 0 || o.Modified.After(u.stored) {
		u.newest = name
		u.stored = o.Modified
	}
	if version.IsUnsupported(cause) {
		u.unsupported = cause
	}
	u.count++
	return nil
}

// each is like Store.Each, but visit may fail. It then skips the remaining entries, and returns the error.
func (r Repository) each(ctx context.Context, dir string, visit func(objectstore.Object) error) error {
	var visitErr error
	err := r.Store.Each(ctx, dir, func(o objectstore.Object) {
		if visitErr == nil {
			visitErr = visit(o)
		}
	})
	if visitErr != nil {
		return visitErr
	}
	return err
}

// listOthers records the entries that the cluster's directory has besides its three subdirectories. It skips a
// directory in which c has no objects, because other programs also use 16 hexadecimal digits as directory names.
func (r Repository) listOthers(ctx context.Context, c *Catalog) error {
	if !c.hasObjects() {
		return nil
	}

	return r.each(ctx, c.Cluster, func(o objectstore.Object) error {
		switch {
		case o.Name == format.ManifestDir || o.Name == format.DataDir || o.Name == format.ArchiveDir:
			return nil
		case !o.IsDir:
			return r.addUnknown(ctx, &c.unknownExtras, c.Cluster, o, nil)
		}
		return r.addUnknown(ctx, &c.unknown, c.Cluster, o, nil)
	})
}

// describeUnknown describes the objects with unknown names, unless all of them were stored before since.
func (c *Catalog) describeUnknown(since time.Time) (notes []string) {
	for _, u := range []unknownObjects{c.unknown, c.unknownExtras} {
		if err := u.since(since); err != nil {
			notes = append(notes, err.Error())
		}
	}
	return notes
}

// OtherFormatError returns an error if the cluster has a manifest or another object that only a different release can
// read. Such an object may depend on any other object of the cluster.
func (c *Catalog) OtherFormatError() error { return c.otherFormatSince(time.Time{}) }

// otherFormatSince is like OtherFormatError, but considers only the objects that were stored at or after t.
func (c *Catalog) otherFormatSince(t time.Time) error {
	for _, u := range c.Unreadable {
		if format.IsOtherFormat(u.Err) && !u.Stored.Before(t) {
			return u.Err
		}
	}
	return c.unknown.since(t)
}

// withOtherFormats takes the error for a restore target that was not found. If the repository has objects that only a
// different release can read, it adds that those objects were not searched.
func withOtherFormats(err error, all []*Catalog) error {
	for _, c := range all {
		if other := c.OtherFormatError(); other != nil && !format.IsOtherFormat(err) {
			return fmt.Errorf("%w; not searched: %w", err, other)
		}
	}
	return err
}
