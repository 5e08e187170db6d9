package backup

import (
	"context"
	"errors"
	"math"
	"path"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"raftsman.dev/node/backup/objectstore"
)

// Catalog is what a repository has of one cluster.
type Catalog struct {
	Cluster string
	// Branches are sorted by number.
	Branches []*Branch

	// keys have verified the objects.
	keys Keys
	// partial says that segments before the newest backups are left out.
	partial bool
	// ancestors are the clusters that this one came from, the nearest first.
	ancestors []string
	// unverified is set for a writer whose key has signed nothing here yet. It has what other keys have written.
	unverified *Catalog

	// unlisted is the error if the cluster's directories cannot be listed. The catalog is empty then.
	unlisted error
	// unreadable are the backups whose manifests cannot be read or decoded.
	unreadable []unreadableBackup
	// unknownSegment is the newest object that is named like a segment, but not by this version of Raftsman.
	unknownSegment objectstore.Object
	// untrusted are the manifests, and untrustedSegments the number of segments, that no trusted key has signed.
	untrusted         []Manifest
	untrustedSegments int
	// orphans are the objects in the directory data that no manifest names.
	orphans []objectstore.Object
}

// Catalogs lists all clusters that have objects in the repository. Errors are those of the store.
func (r Repository) Catalogs(ctx context.Context) ([]*Catalog, error) {
	return r.catalogs(ctx, math.MaxInt)
}

func (r Repository) catalogs(ctx context.Context, earlierSegments int) ([]*Catalog, error) {
	ids, err := r.clusters(ctx)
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
	return all, nil
}

// Catalog lists one cluster. It reads the manifests, and those few segments in which a backup or another segment ends.
// An object that cannot be used does not prevent the use of the others. Errors are those of the store.
func (r Repository) Catalog(ctx context.Context, cluster string) (*Catalog, error) {
	return r.catalog(ctx, cluster, math.MaxInt)
}

// recentSegments is how many segments from before the newest backup of a branch RecentCatalog has: those of a few
// hours.
const recentSegments = 2000

// RecentCatalog is Catalog for a writer. It leaves out most segments before the newest backup of each branch, so its
// memory does not grow with the length of the archive.
func (r Repository) RecentCatalog(ctx context.Context, cluster string) (*Catalog, error) {
	c, err := r.catalog(ctx, cluster, recentSegments)
	if err != nil || len(c.Branches) > 0 || c.ignored() == 0 {
		return c, err
	}

	c.unverified, err = r.unverified().catalog(ctx, cluster, recentSegments)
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
func (r Repository) listManifests(ctx context.Context, c *Catalog) ([]Manifest, error) {
	objects, err := r.Store.List(ctx, path.Join(c.Cluster, manifestDir))
	if err != nil {
		return nil, err
	}
	objects = slices.DeleteFunc(objects, func(o objectstore.Object) bool {
		return o.IsDir || !strings.HasSuffix(o.Name, ".json")
	})

	manifests := make([]Manifest, len(objects))
	errs := make([]error, len(objects))
	var reads errgroup.Group
	reads.SetLimit(parallelReads)
	for i, o := range objects {
		reads.Go(func() error {
			manifests[i], errs[i] = r.manifest(ctx, c.Cluster, strings.TrimSuffix(o.Name, ".json"))
			manifests[i].stored = o.Modified
			return nil
		})
	}
	_ = reads.Wait() // the errors are in errs

	var usable []Manifest
	for i, err := range errs {
		switch {
		case err == nil:
			usable = append(usable, manifests[i])
		case errors.Is(err, errMissing):
			// It was pruned after the listing.
		case errors.Is(err, errUntrusted):
			c.untrusted = append(c.untrusted, manifests[i])
		case isLost(err):
			name := strings.TrimSuffix(objects[i].Name, ".json")
			c.unreadable = append(c.unreadable, unreadableBackup{name: name, stored: objects[i].Modified, err: err})
		default:
			return nil, err
		}
	}
	return usable, nil
}

// listData compares the directory data with the manifests.
func (r Repository) listData(ctx context.Context, c *Catalog, backups []Manifest) error {
	objects, err := r.Store.List(ctx, path.Join(c.Cluster, dataDir))
	if err != nil {
		return err
	}

	sizes := map[string]int64{}
	for _, o := range objects {
		sizes[o.Name] = o.Bytes
	}
	named := map[string]bool{}
	for i, m := range backups {
		size, listed := sizes[m.Data]
		backups[i].suspect = !listed || size != m.Bytes
		named[m.Data] = true
	}
	for _, m := range c.untrusted {
		named[m.Data] = true
	}

	for _, o := range objects {
		if named[o.Name] || o.IsDir {
			continue
		}
		owner := slices.IndexFunc(c.unreadable, func(u unreadableBackup) bool { return u.name == backupOfData(o.Name) })
		if owner >= 0 {
			c.unreadable[owner].addData(o)
		} else {
			c.orphans = append(c.orphans, o)
		}
	}
	return nil
}

// backupOfData returns the name of the backup after which an object in the directory data is named.
func backupOfData(object string) string { return object[:max(strings.LastIndex(object, "-"), 0)] }

// listSegments returns the trusted segments, and counts the others in the catalog. Of the segments that precede the
// newest backup of a branch, it keeps only a number of the last ones.
func (r Repository) listSegments(ctx context.Context, c *Catalog, backups []Manifest, keep int) ([]Segment, error) {
	newest := map[int]Manifest{}
	for _, m := range backups {
		if !m.suspect && m.end().exceeds(newest[m.Branch].end()) {
			newest[m.Branch] = m
		}
	}

	var all []Segment
	addIfTrusted := func(s Segment) {
		if r.Keys.trustsSegment(s) {
			all = append(all, s)
		} else {
			c.untrustedSegments++
		}
	}

	earlier := map[int][]Segment{}
	err := r.eachSegment(ctx, c, func(s Segment) {
		if !s.precedes(newest[s.Branch]) {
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
	slices.SortFunc(all, compareSegments)
	return all, nil
}

// eachSegment lists the segments of a cluster in any order, without verifying them. It sets c.unknownSegment.
func (r Repository) eachSegment(ctx context.Context, c *Catalog, visit func(Segment)) error {
	return r.Store.Each(ctx, path.Join(c.Cluster, archiveDir), func(o objectstore.Object) {
		s, err := parseSegmentName(c.Cluster, o.Name)
		if err != nil {
			looksLikeSegment := strings.HasSuffix(strings.TrimSuffix(o.Name, encryptedSuffix), segmentSuffix)
			if looksLikeSegment && o.Modified.After(c.unknownSegment.Modified) {
				c.unknownSegment = o
			}
			return
		}

		s.stored = o.Modified
		s.suspect = o.Bytes != int64(s.bytes)
		visit(s)
	})
}

// lastSegments removes all but a number of the last segments.
func lastSegments(segments []Segment, count int) []Segment {
	slices.SortFunc(segments, compareSegments)
	return slices.Delete(segments, 0, max(len(segments)-count, 0))
}

// ignored returns the number of objects that no trusted key has signed.
func (c *Catalog) ignored() int { return len(c.untrusted) + c.untrustedSegments }

// Ancestors returns the clusters that this one was restored or recovered from, the nearest first. Only backups name
// them.
func (c *Catalog) Ancestors() []string { return c.ancestors }

// NewestEnd returns the revision at which the branch with the highest number ends, if there is one.
func (c *Catalog) NewestEnd() []int64 {
	if c.unverified != nil {
		return c.unverified.NewestEnd()
	}
	if len(c.Branches) == 0 {
		return nil
	}
	return []int64{c.Branches[len(c.Branches)-1].End.Revision}
}

// Distrust treats a segment as damaged, although the listing shows nothing wrong with it.
func (c *Catalog) Distrust(s Segment) { c.setSuspect(map[string]bool{s.path: true}) }

// setSuspect records for some snapshots and segments, by their paths, whether they cannot be used.
func (c *Catalog) setSuspect(lost map[string]bool) {
	for _, b := range c.Branches {
		for i, m := range b.Backups {
			if suspect, checked := lost[m.dataPath()]; checked {
				b.Backups[i].suspect = suspect
			}
		}
		for i, s := range b.Segments {
			if suspect, checked := lost[s.path]; checked {
				b.Segments[i].suspect = suspect
			}
		}
	}
}

// Placement is the branch to which a store writes.
type Placement struct {
	Number int
	// Branch is nil if the branch has no objects yet.
	Branch *Branch
	// Diverged says that the branch is new because the repository has another history of the cluster.
	Diverged bool
}

// Place returns the branch for a store of the cluster. head must have been read linearizably after the listing, with
// the digest at NewestEnd.
//
// If the store has purged the history back to the end of the newest branch, it continues that branch. That is safe: all
// its objects begin at later revisions, so a gap separates them from the earlier ones.
func (c *Catalog) Place(head Head) Placement {
	return c.place(func(b *Branch) bool { return !head.isBehind(b) && !head.contradicts(b.End.Position) })
}

// place continues the newest branch if there is only one, and if it fits.
func (c *Catalog) place(fits func(*Branch) bool) Placement {
	// After a change of the signing key the numbers go on. Forged objects can influence nothing else here.
	if c.unverified != nil {
		if p := c.unverified.place(fits); p.Number <= maxBranches {
			return Placement{Number: p.Number, Diverged: p.Diverged}
		}
	}
	if len(c.Branches) == 0 {
		return Placement{Number: 1}
	}

	last := c.Branches[len(c.Branches)-1]
	newest := unreplaced(c.Branches)
	if len(newest) == 1 && newest[0] == last && fits(last) {
		return Placement{Number: last.Number, Branch: last}
	}
	return Placement{Number: last.Number + 1, Diverged: true}
}
