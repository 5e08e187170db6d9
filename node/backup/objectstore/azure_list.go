package objectstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"strings"

	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/container"
)

// errNoListing prevents an empty response from a proxy from being mistaken for an empty container.
var errNoListing = errors.New("the response is not a list of blobs: check the endpoint")

func (c *azureContainer) List(ctx context.Context, dir string) ([]Object, error) {
	return collect(ctx, c, dir)
}

func (c *azureContainer) Each(ctx context.Context, dir string, visit func(Object)) error {
	return c.EachAfter(ctx, dir, "", visit)
}

// EachAfter implements Store.
func (c *azureContainer) EachAfter(ctx context.Context, dir, after string, visit func(Object)) error {
	prefix := c.prefixOf(dir)
	if strings.HasPrefix(prefix, "../") { // outside the container
		return nil
	}
	client, err := c.client()
	if err != nil {
		return c.explain("list", dir, err)
	}

	options := &container.ListBlobsHierarchyOptions{Prefix: &prefix}
	if after != "" {
		options.StartFrom = new(prefix + after)
	}
	pages := client.NewListBlobsHierarchyPager("/", options)
	for pages.More() {
		page, err := pages.NextPage(ctx)
		if err != nil {
			return c.explainAccess("list", dir, err)
		}
		if page.Segment == nil {
			return c.explain("list", dir, errNoListing)
		}

		for _, d := range page.Segment.BlobPrefixes {
			if name := strings.TrimSuffix(strings.TrimPrefix(valueOf(d.Name), prefix), "/"); name > after {
				visit(Object{Name: name, IsDir: true})
			}
		}
		for _, b := range page.Segment.BlobItems {
			name := strings.TrimPrefix(valueOf(b.Name), prefix)
			if name <= after { // which includes a placeholder blob for the directory itself
				continue
			}
			properties := valueOf(b.Properties)
			visit(Object{
				Name:     name,
				Bytes:    valueOf(properties.ContentLength),
				Modified: valueOf(properties.LastModified),
			})
		}
	}
	return nil
}

// blobs yields all blobs whose keys start with prefix, at any depth, sorted by key. After an SDK error, it yields the
// error and stops.
func (c *azureContainer) blobs(
	ctx context.Context, prefix string, include container.ListBlobsInclude,
) iter.Seq2[*container.BlobItem, error] {
	return func(yield func(*container.BlobItem, error) bool) {
		client, err := c.client()
		if err != nil {
			yield(nil, err)
			return
		}

		pages := client.NewListBlobsFlatPager(&container.ListBlobsFlatOptions{Prefix: &prefix, Include: include})
		for pages.More() {
			page, err := pages.NextPage(ctx)
			if err == nil && page.Segment == nil {
				err = errNoListing
			}
			if err != nil {
				yield(nil, err)
				return
			}

			for _, b := range page.Segment.BlobItems {
				if !yield(b, nil) {
					return
				}
			}
		}
	}
}

// isListed reports whether a listing shows the named blob. It returns false if the listing fails.
func (c *azureContainer) isListed(ctx context.Context, name string) bool {
	key := c.key(name)
	for b, err := range c.blobs(ctx, key, container.ListBlobsInclude{}) {
		if err != nil || valueOf(b.Name) == key {
			return err == nil
		}
	}
	return false
}

// isLive reports whether a listed blob is the version that Get returns. Unlike S3, Azure has no delete markers. It
// retains deleted data in two ways:
//
//	blob versioning   the versions remain, but none of them is the current version
//	soft delete       the blob remains, and is flagged as deleted
func isLive(b *container.BlobItem) bool {
	isCurrent := valueOf(b.VersionID) == "" || valueOf(b.IsCurrentVersion)
	return isCurrent && !valueOf(b.Deleted)
}

// lacksVersions reports whether err means that this type of storage account cannot list versions.
func lacksVersions(err error) bool {
	_, code := statusAndCode(err)
	return strings.HasPrefix(code, "FeatureNot")
}

// GetOriginal implements Store by returning the oldest version. If a name was deleted and then reused, this is a
// version from before the deletion, because Azure does not record deletions. That is harmless, because callers verify
// what they read.
func (c *azureContainer) GetOriginal(ctx context.Context, name string) (io.ReadCloser, error) {
	const verb = "read the earlier versions of"
	key := c.key(name)

	var earlier []string
	exists := false
	for b, err := range c.blobs(ctx, key, container.ListBlobsInclude{Versions: true}) {
		switch {
		// An account that cannot list versions has no earlier versions.
		case lacksVersions(err):
		case err != nil:
			return nil, c.explain(verb, name, err)
		case valueOf(b.Name) != key: // another blob with the same prefix
		case isLive(b):
			exists = true
		default:
			earlier = append(earlier, valueOf(b.VersionID))
		}
	}
	if !exists || len(earlier) == 0 {
		return nil, fmt.Errorf("%s has not been overwritten: %w", c.url(name), ErrNotFound)
	}

	// Version IDs are timestamps, such as 2026-12-24T14:05:00.1234567Z, so the smallest ID is the oldest.
	object, err := openVersion(ctx, c, name, slices.Min(earlier))
	return object, c.explain(verb, name, err)
}

func (c *azureContainer) FindDeleted(ctx context.Context, matches func(name string) bool) (string, error) {
	name, err := c.findDeleted(ctx, matches, container.ListBlobsInclude{Versions: true, Deleted: true})
	if lacksVersions(err) {
		name, err = c.findDeleted(ctx, matches, container.ListBlobsInclude{Deleted: true})
	}

	if err == nil && name == "" {
		return "", fmt.Errorf("%s has no deleted object: %w", c, ErrNotFound)
	}
	return name, c.explain("list the versions in", "", err)
}

// findDeleted returns the first name that matches and has no live blob, or "" if there is none. It returns SDK errors
// unchanged.
func (c *azureContainer) findDeleted(
	ctx context.Context, matches func(name string) bool, include container.ListBlobsInclude,
) (string, error) {
	prefix := c.prefixOf("")

	// All entries (versions) for a name are adjacent. deleted is true as long as none of the entries for the current
	// name is live, and is evaluated when the next name starts.
	var name string
	var deleted bool
	for b, err := range c.blobs(ctx, prefix, include) {
		if err != nil {
			return "", err
		}

		if next := strings.TrimPrefix(valueOf(b.Name), prefix); next != name {
			if deleted && matches(name) {
				return name, nil
			}
			name, deleted = next, true
		}
		deleted = deleted && !isLive(b)
	}

	if deleted && matches(name) {
		return name, nil
	}
	return "", nil
}
