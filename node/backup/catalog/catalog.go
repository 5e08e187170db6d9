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
	// partial says that deltas before the newest backups are left out.
	partial bool
	// firstDeltas has the first trusted delta of each branch number, even if it is left out.
	firstDeltas map[int]format.Delta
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
	// unknownDelta is the newest object that is named like a delta, but whose name cannot be decoded.
	unknownDelta objectstore.Object
	// laterDeltas is the error for the deltas of a later release, if the archive has any. It names that release.
	laterDeltas error
	// untrusted are the manifests, and untrustedDeltas the number of deltas, that no trusted key has signed.
	untrusted       []format.Manifest
	untrustedDeltas int
	// orphans are the objects in the directory data that no manifest names.
	orphans []objectstore.Object
}

// Catalogs lists all clusters that have objects in the repository. Errors come from the store.
func (r Repository) Catalogs(ctx context.Context) ([]*Catalog, error) {
	return r.catalogs(ctx, math.MaxInt)
}

func (r Repository) catalogs(ctx context.Context, earlierDeltas int) ([]*Catalog, error) {
	ids, err := r.Clusters(ctx)
	if err != nil {
		return nil, err
	}

	var all []*Catalog
	for _, id := range ids {
		c, err := r.catalog(ctx, id, earlierDeltas)
		switch {
		case isInaccessible(err):
			all = append(all, &Catalog{Cluster: id, unlisted: err})
		case err != nil:
			return nil, err
		case len(c.Branches)+len(c.unreadable)+len(c.orphans)+c.ignored() > 0, c.unknownDelta.Name != "":
			all = append(all, c)
		}
	}

	inferAncestors(all)
	linkLineages(all)
	return all, nil
}

// Catalog lists one cluster. It reads the manifests, and those few deltas in which a backup or another delta ends.
// An object that cannot be used does not prevent the use of the others. Errors come from the store.
func (r Repository) Catalog(ctx context.Context, cluster string) (*Catalog, error) {
	return r.catalog(ctx, cluster, math.MaxInt)
}

// RecentDeltas is how many deltas from before the newest backup of a branch RecentCatalog has: enough for a few
// hours.
const RecentDeltas = 2000

// RecentCatalog is Catalog for a writer. It leaves out most deltas before the newest backup of each branch, so its
// memory does not grow with the length of the archive.
func (r Repository) RecentCatalog(ctx context.Context, cluster string) (*Catalog, error) {
	c, err := r.catalog(ctx, cluster, RecentDeltas)
	if err != nil || len(c.Branches) > 0 || c.ignored() == 0 {
		return c, err
	}

	c.unverified, err = r.unverified().catalog(ctx, cluster, RecentDeltas)
	return c, err
}

// catalog lists a cluster, with a number of the deltas before the newest backup of each branch.
func (r Repository) catalog(ctx context.Context, cluster string, earlierDeltas int) (*Catalog, error) {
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
	deltas, err := r.listDeltas(ctx, c, backups, earlierDeltas)
	if err != nil {
		return nil, err
	}

	c.Branches, err = r.findBranches(ctx, cluster, backups, deltas)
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

// listDeltas returns the trusted deltas, and counts the others in the catalog. Of the deltas that precede the
// newest backup of a branch, it keeps only a number of the last ones.
func (r Repository) listDeltas(
	ctx context.Context, c *Catalog, backups []format.Manifest, keep int,
) ([]format.Delta, error) {
	newest := map[int]format.Manifest{}
	for _, m := range backups {
		if !m.Suspect && m.BranchEnd().Exceeds(newest[m.Branch].BranchEnd()) {
			newest[m.Branch] = m
		}
	}

	var all []format.Delta
	addIfTrusted := func(s format.Delta) {
		if r.Keys.TrustsDelta(s) {
			all = append(all, s)
		} else {
			c.untrustedDeltas++
		}
	}

	earlier := map[int][]format.Delta{}
	c.firstDeltas = map[int]format.Delta{}
	err := r.eachDelta(ctx, c, func(s format.Delta) {
		first, found := c.firstDeltas[s.Branch]
		isFirst := !found || format.CompareDeltas(s, first) < 0
		if isFirst && r.Keys.TrustsDelta(s) {
			c.firstDeltas[s.Branch] = s
		}

		if !s.Precedes(newest[s.Branch]) {
			addIfTrusted(s)
			return
		}
		earlier[s.Branch] = append(earlier[s.Branch], s)
		c.partial = c.partial || len(earlier[s.Branch]) > keep
		if len(earlier[s.Branch])/2 > keep {
			earlier[s.Branch] = lastDeltas(earlier[s.Branch], keep)
		}
	})
	if err != nil {
		return nil, err
	}

	for _, deltas := range earlier {
		for _, s := range lastDeltas(deltas, keep) {
			addIfTrusted(s)
		}
	}
	slices.SortFunc(all, format.CompareDeltas)
	return all, nil
}

// eachDelta lists the deltas of a cluster in any order, without verifying them. It notes in the catalog those whose
// names it cannot decode.
func (r Repository) eachDelta(ctx context.Context, c *Catalog, visit func(format.Delta)) error {
	return r.Store.Each(ctx, path.Join(c.Cluster, format.ArchiveDir), func(o objectstore.Object) {
		s, err := format.ParseDeltaName(c.Cluster, o.Name)
		if version.IsUnsupported(err) {
			c.laterDeltas = fmt.Errorf("the archive of cluster %s has deltas of a later release: %w",
				c.Cluster, err)
		}
		if err != nil {
			if format.HasDeltaSuffix(o.Name) && o.Modified.After(c.unknownDelta.Modified) {
				c.unknownDelta = o
			}
			return
		}

		s.Stored = o.Modified
		s.Suspect = o.Bytes != int64(s.Bytes)
		visit(s)
	})
}

// lastDeltas removes all but a number of the last deltas.
func lastDeltas(deltas []format.Delta, count int) []format.Delta {
	slices.SortFunc(deltas, format.CompareDeltas)
	return slices.Delete(deltas, 0, max(len(deltas)-count, 0))
}

// ignored returns the number of objects that no trusted key has signed.
func (c *Catalog) ignored() int { return len(c.untrusted) + c.untrustedDeltas }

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

// Distrust treats a delta as damaged, although the listing shows nothing wrong with it.
func (c *Catalog) Distrust(s format.Delta) { c.setSuspect(map[string]bool{s.Path: true}) }

// setSuspect records for some snapshots and deltas, by their paths, whether they cannot be used.
func (c *Catalog) setSuspect(lost map[string]bool) {
	for _, b := range c.Branches {
		for i, m := range b.Backups {
			if suspect, checked := lost[m.DataPath()]; checked {
				b.Backups[i].Suspect = suspect
			}
		}
		for i, s := range b.Deltas {
			if suspect, checked := lost[s.Path]; checked {
				b.Deltas[i].Suspect = suspect
			}
		}
	}
}
