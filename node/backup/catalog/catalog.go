package catalog

import (
	"context"
	"errors"
	"fmt"
	"math"
	"path"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/version"
)

// Catalog is what a repository has of one cluster.
type Catalog struct {
	Cluster string
	// Branches are sorted by number.
	Branches []*Branch

	// keys have verified the objects.
	keys format.Keys
	// partial says that segments before the newest backups are left out.
	partial bool
	// firstSegments has the first trusted segment of each branch number, even if it is left out.
	firstSegments map[int]format.Segment
	// ancestors are the clusters that this one came from, the nearest first.
	ancestors []string
	// abandoned and predecessors combine those fields of all its manifests.
	abandoned, predecessors []string
	// lineage is equal for the catalogs of one lineage. See linkLineages.
	lineage string
	// unverified is set for a writer whose key has signed nothing here yet. It has what other keys have written.
	unverified *Catalog

	// unlisted is the error if the cluster's directories cannot be listed. The catalog is empty then.
	unlisted error
	// unreadable are the backups whose manifests cannot be read or decoded.
	unreadable []unreadableBackup
	// damaged are the names of the backups in which verifyBackup has found a wrong checksum.
	damaged []string
	// unknownSegment is the newest object that is named like a segment, but whose name cannot be decoded.
	unknownSegment objectstore.Object
	// laterSegments is the error for the segments of a later release, if the archive has any. It names that release.
	laterSegments error
	// untrusted are the manifests, and untrustedSegments the number of segments, that no trusted key has signed.
	untrusted         []format.Manifest
	untrustedSegments int
	// orphans are the objects in the directory data that no manifest names.
	orphans []objectstore.Object
}

// Catalogs lists all clusters that have objects in the repository. Errors come from the store.
func (r Repository) Catalogs(ctx context.Context) ([]*Catalog, error) {
	return r.catalogs(ctx, math.MaxInt)
}

func (r Repository) catalogs(ctx context.Context, earlierSegments int) ([]*Catalog, error) {
	ids, err := r.Clusters(ctx)
	if err != nil {
		return nil, err
	}

	var all []*Catalog
	for _, id := range ids {
		c, err := r.catalog(ctx, id, earlierSegments)
		switch {
		case isInaccessible(err):
			all = append(all, &Catalog{Cluster: id, unlisted: err})
		case err != nil:
			return nil, err
		case len(c.Branches)+len(c.unreadable)+len(c.orphans)+c.ignored() > 0, c.unknownSegment.Name != "":
			all = append(all, c)
		}
	}

	inferAncestors(all)
	linkLineages(all)
	return all, nil
}

// Catalog lists one cluster. It reads the manifests, and those few segments in which a backup or another segment ends.
// An object that cannot be used does not prevent the use of the others. Errors come from the store.
func (r Repository) Catalog(ctx context.Context, cluster string) (*Catalog, error) {
	return r.catalog(ctx, cluster, math.MaxInt)
}

// RecentSegments is how many segments from before the newest backup of a branch RecentCatalog has: enough for a few
// hours.
const RecentSegments = 2000

// RecentCatalog is Catalog for a writer. It leaves out most segments before the newest backup of each branch, so its
// memory does not grow with the length of the archive.
func (r Repository) RecentCatalog(ctx context.Context, cluster string) (*Catalog, error) {
	c, err := r.catalog(ctx, cluster, RecentSegments)
	if err != nil || len(c.Branches) > 0 || c.ignored() == 0 {
		return c, err
	}

	c.unverified, err = r.unverified().catalog(ctx, cluster, RecentSegments)
	return c, err
}

// catalog lists a cluster, with a number of the segments before the newest backup of each branch.
func (r Repository) catalog(ctx context.Context, cluster string, earlierSegments int) (*Catalog, error) {
	c := &Catalog{Cluster: cluster, keys: r.Keys}
	backups, err := r.listManifests(ctx, c)
	if err != nil {
		return nil, err
	}
	if len(backups) > 0 {
		c.ancestors = backups[0].Ancestors
	}
	for _, m := range backups {
		c.abandoned = union(c.abandoned, m.Abandoned)
		c.predecessors = union(c.predecessors, m.Predecessors)
	}

	// Data is stored before its manifest, so it must be listed after it.
	if err := r.listData(ctx, c, backups); err != nil {
		return nil, err
	}
	segments, err := r.listSegments(ctx, c, backups, earlierSegments)
	if err != nil {
		return nil, err
	}

	c.Branches, err = r.findBranches(ctx, cluster, backups, segments)
	return c, err
}

// listManifests returns the usable manifests, and notes the others in the catalog.
func (r Repository) listManifests(ctx context.Context, c *Catalog) ([]format.Manifest, error) {
	objects, err := r.Store.List(ctx, path.Join(c.Cluster, format.ManifestDir))
	if err != nil {
		return nil, err
	}
	objects = slices.DeleteFunc(objects, func(o objectstore.Object) bool {
		return o.IsDir || !strings.HasSuffix(o.Name, ".json")
	})

	manifests := make([]format.Manifest, len(objects))
	errs := make([]error, len(objects))
	var reads errgroup.Group
	reads.SetLimit(parallelReads)
	for i, o := range objects {
		reads.Go(func() error {
			manifests[i], errs[i] = r.ReadManifest(ctx, c.Cluster, strings.TrimSuffix(o.Name, ".json"))
			manifests[i].Stored = o.Modified
			return nil
		})
	}
	_ = reads.Wait() // the errors are in errs

	var usable []format.Manifest
	for i, err := range errs {
		switch {
		case err == nil:
			usable = append(usable, manifests[i])
		case errors.Is(err, ErrMissing):
			// It was pruned after the listing.
		case errors.Is(err, format.ErrUntrusted):
			c.untrusted = append(c.untrusted, manifests[i])
		case IsLost(err):
			name := strings.TrimSuffix(objects[i].Name, ".json")
			c.unreadable = append(c.unreadable, unreadableBackup{name: name, stored: objects[i].Modified, err: err})
		default:
			return nil, err
		}
	}
	return usable, nil
}

// listData compares the directory data with the manifests.
func (r Repository) listData(ctx context.Context, c *Catalog, backups []format.Manifest) error {
	objects, err := r.Store.List(ctx, path.Join(c.Cluster, format.DataDir))
	if err != nil {
		return err
	}

	byName := map[string]objectstore.Object{}
	for _, o := range objects {
		byName[o.Name] = o
	}
	named := map[string]bool{}
	for i, m := range backups {
		data, listed := byName[m.Data]
		backups[i].Suspect = !listed || data.Bytes != m.Bytes
		backups[i].DataStored = data.Modified
		named[m.Data] = true
	}
	for _, m := range c.untrusted {
		named[m.Data] = true
	}

	for _, o := range objects {
		if named[o.Name] || o.IsDir {
			continue
		}
		owner := slices.IndexFunc(c.unreadable, func(u unreadableBackup) bool {
			return u.name == format.BackupOfData(o.Name)
		})
		if owner >= 0 {
			c.unreadable[owner].addData(o)
		} else {
			c.orphans = append(c.orphans, o)
		}
	}
	return nil
}

// listSegments returns the trusted segments, and counts the others in the catalog. Of the segments that precede the
// newest backup of a branch, it keeps only a number of the last ones.
func (r Repository) listSegments(
	ctx context.Context, c *Catalog, backups []format.Manifest, keep int,
) ([]format.Segment, error) {
	newest := map[int]format.Manifest{}
	for _, m := range backups {
		if !m.Suspect && m.BranchEnd().Exceeds(newest[m.Branch].BranchEnd()) {
			newest[m.Branch] = m
		}
	}

	var all []format.Segment
	addIfTrusted := func(s format.Segment) {
		if r.Keys.TrustsSegment(s) {
			all = append(all, s)
		} else {
			c.untrustedSegments++
		}
	}

	earlier := map[int][]format.Segment{}
	c.firstSegments = map[int]format.Segment{}
	err := r.eachSegment(ctx, c, func(s format.Segment) {
		first, found := c.firstSegments[s.Branch]
		isFirst := !found || format.CompareSegments(s, first) < 0
		if isFirst && r.Keys.TrustsSegment(s) {
			c.firstSegments[s.Branch] = s
		}

		if !s.Precedes(newest[s.Branch]) {
			addIfTrusted(s)
			return
		}
		earlier[s.Branch] = append(earlier[s.Branch], s)
		c.partial = c.partial || len(earlier[s.Branch]) > keep
		if len(earlier[s.Branch])/2 > keep {
			earlier[s.Branch] = lastSegments(earlier[s.Branch], keep)
		}
	})
	if err != nil {
		return nil, err
	}

	for _, segments := range earlier {
		for _, s := range lastSegments(segments, keep) {
			addIfTrusted(s)
		}
	}
	slices.SortFunc(all, format.CompareSegments)
	return all, nil
}

// eachSegment lists the segments of a cluster in any order, without verifying them. It notes in the catalog those whose
// names it cannot decode.
func (r Repository) eachSegment(ctx context.Context, c *Catalog, visit func(format.Segment)) error {
	return r.Store.Each(ctx, path.Join(c.Cluster, format.ArchiveDir), func(o objectstore.Object) {
		s, err := format.ParseSegmentName(c.Cluster, o.Name)
		if version.IsUnsupported(err) {
			c.laterSegments = fmt.Errorf("the archive of cluster %s has segments of a later release: %w",
				c.Cluster, err)
		}
		if err != nil {
			if format.HasSegmentSuffix(o.Name) && o.Modified.After(c.unknownSegment.Modified) {
				c.unknownSegment = o
			}
			return
		}

		s.Stored = o.Modified
		s.Suspect = o.Bytes != int64(s.Bytes)
		visit(s)
	})
}

// lastSegments removes all but a number of the last segments.
func lastSegments(segments []format.Segment, count int) []format.Segment {
	slices.SortFunc(segments, format.CompareSegments)
	return slices.Delete(segments, 0, max(len(segments)-count, 0))
}

// ignored returns the number of objects that no trusted key has signed.
func (c *Catalog) ignored() int { return len(c.untrusted) + c.untrustedSegments }

// Ancestors returns the clusters that this one was restored or recovered from, the nearest first. Only backups name
// them.
func (c *Catalog) Ancestors() []string { return c.ancestors }

// NewestBranch returns the branch with the highest number; nil if there is none.
func (c *Catalog) NewestBranch() *Branch {
	if c.unverified != nil {
		return c.unverified.NewestBranch()
	}
	if len(c.Branches) == 0 {
		return nil
	}
	return c.Branches[len(c.Branches)-1]
}

// NewestEnd returns the revision at which NewestBranch ends, if there is such a branch.
func (c *Catalog) NewestEnd() []int64 {
	if b := c.NewestBranch(); b != nil {
		return []int64{b.End.Revision}
	}
	return nil
}

// Distrust treats a segment as damaged, although the listing shows nothing wrong with it.
func (c *Catalog) Distrust(s format.Segment) { c.setSuspect(map[string]bool{s.Path: true}) }

// setSuspect records for some snapshots and segments, by their paths, whether they cannot be used.
func (c *Catalog) setSuspect(lost map[string]bool) {
	for _, b := range c.Branches {
		for i, m := range b.Backups {
			if suspect, checked := lost[m.DataPath()]; checked {
				b.Backups[i].Suspect = suspect
			}
		}
		for i, s := range b.Segments {
			if suspect, checked := lost[s.Path]; checked {
				b.Segments[i].Suspect = suspect
			}
		}
	}
}
