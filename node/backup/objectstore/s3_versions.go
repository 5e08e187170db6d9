package objectstore

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
)

// In a versioned bucket, overwriting an object keeps the earlier version, and deleting an object only adds a delete
// marker. This file uses those versions to recover overwritten backups, and to detect deleted backups.

// rememberedNames bounds the memory of FindDeleted. It is ten times the number of entries in a page of a listing.
const rememberedNames = 10_000

func (b *bucket) GetOriginal(ctx context.Context, name string) (io.ReadCloser, error) {
	listed, err := b.listVersions(ctx, name)
	if hasNoVersions(err) {
		return nil, fmt.Errorf("%s: the server keeps no versions: %w", b.url(name), ErrNotFound)
	}
	if err != nil {
		return nil, b.explainVersions(name, err)
	}

	versions := sinceLastDeletion(listed)
	if len(versions) < 2 {
		return nil, fmt.Errorf("%s has not been overwritten: %w", b.url(name), ErrNotFound)
	}
	object, err := openVersion(ctx, b, name, versions[len(versions)-1].id)
	return object, b.explainVersions(name, err)
}

func (b *bucket) FindDeleted(ctx context.Context, matches func(name string) bool) (string, error) {
	prefix := b.prefixOf("")
	options := minio.ListObjectsOptions{Prefix: prefix, WithVersions: true, Recursive: true}
	notFound := fmt.Errorf("%s has no deleted object: %w", b, ErrNotFound)

	// An object counts as deleted if its latest entry is a delete marker (hidden), and it still has a version (kept).
	// Servers may list these in either order. A marker alone hides nothing, because its versions have expired.
	type state struct{ hidden, kept bool }
	// The entries of one object are at most a page apart, so earlier names can be forgotten, a generation at a time.
	recent, earlier := map[string]state{}, map[string]state{}
	for o := range b.client.ListObjectsIter(ctx, b.name, options) {
		if hasNoVersions(o.Err) {
			return "", notFound
		}
		if o.Err != nil {
			return "", b.explainAccess("list the versions in", "", o.Err)
		}

		name := strings.TrimPrefix(o.Key, prefix)
		object := cmp.Or(recent[name], earlier[name])
		object.hidden = object.hidden || (o.IsDeleteMarker && o.IsLatest)
		object.kept = object.kept || !o.IsDeleteMarker
		if object.hidden && object.kept && matches(name) {
			return name, nil
		}

		recent[name] = object
		if len(recent) == rememberedNames {
			earlier = recent
			recent = map[string]state{}
		}
	}
	return "", cmp.Or(ctx.Err(), notFound) // minio-go ends a canceled listing without an error
}

// listVersions returns the versions and delete markers of one object. Versions are sorted newest first, and so are
// markers, but the two may be listed separately.
func (b *bucket) listVersions(ctx context.Context, name string) ([]version, error) {
	key := b.key(name)

	var all []version
	for o := range b.client.ListObjectsIter(ctx, b.name, minio.ListObjectsOptions{Prefix: key, WithVersions: true}) {
		if o.Err != nil {
			return nil, o.Err
		}
		if o.Key == key { // skip other keys with the same prefix
			all = append(all, version{id: o.VersionID, modified: o.LastModified, deleted: o.IsDeleteMarker})
		}
	}
	return all, ctx.Err() // minio-go ends a canceled listing without an error
}

// version is a version of an object, or a delete marker.
type version struct {
	id       string
	modified time.Time
	deleted  bool
}

// sinceLastDeletion returns the versions that are newer than all delete markers. Some servers list the markers
// separately from the versions, so it compares times, and uses the list position only to break ties.
func sinceLastDeletion(listed []version) []version {
	position := slices.IndexFunc(listed, func(v version) bool { return v.deleted })
	if position < 0 {
		return listed
	}
	deletion := listed[position].modified

	var newer []version
	for i, v := range listed {
		isNewer := v.modified.After(deletion) || (v.modified.Equal(deletion) && i < position)
		if isNewer && !v.deleted {
			newer = append(newer, v)
		}
	}
	return newer
}

// hasNoVersions reports whether err means that the server cannot list versions.
func hasNoVersions(err error) bool {
	if err == nil {
		return false
	}
	// A server that ignores the request for versions returns a plain object listing. minio-go has no error type for
	// that, so match the message.
	element, unexpected := strings.CutPrefix(err.Error(), "unrecognized option:")
	listsObjects := unexpected && slices.Contains([]string{"Contents", "Marker", "KeyCount"}, element)
	return listsObjects || isUnsupported(err) || responseOf(err).StatusCode == http.StatusMethodNotAllowed
}

// explainVersions is like explain for requests that access versions, which need additional permissions.
func (b *bucket) explainVersions(name string, err error) error {
	if responseOf(err).Code == "AccessDenied" {
		return fmt.Errorf("read the earlier versions of %s: %w; "+
			"use credentials with the permissions s3:ListBucketVersions and s3:GetObjectVersion", b.url(name), err)
	}
	return b.explain("read the earlier versions of", name, err)
}
