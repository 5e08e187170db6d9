package catalog

import (
	"context"
	"errors"
	"fmt"
	"math"
	"path"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/objectstore"
)

// Catalog is the result of listing one cluster's directory in a repository. The directory holds three kinds of object:
//
//   - A snapshot has the data of one backup.
//   - A manifest describes one backup and refers to its snapshot. It is written last, and makes the backup exist.
//   - A delta is a part of the archive.
//
// The usable backups and deltas are sorted into branches. A backup or delta is Suspect if its data is missing, has the
// wrong size, or has failed a check.
//
// The catalog also records the objects that cannot be used, so that restores can warn about them, and pruning can avoid
// deleting data that they may need.
type Catalog struct {
	Cluster string
	// Branches are sorted by number.
	Branches []*Branch

	// Keys are the keys that the objects' signatures were verified with.
	Keys format.Keys
	// partial is set if some deltas that precede the newest backups were omitted to save memory.
	partial bool
	// FirstDeltas holds the first trusted delta of each branch number, even if that delta was omitted. Pruning uses it
	// to tell whether a plan would delete any delta.
	FirstDeltas map[int]format.Delta
	// firstMarks covers all trusted deltas, including the omitted ones.
	firstMarks firstMarks
	// recordedDamage holds what the verified backups have found damaged, by branch number. See proof.go.
	recordedDamage map[int][]format.Damage
	// ancestors lists the clusters that this cluster was restored or recovered from, nearest first.
	ancestors []string
	// abandoned lists the clusters that a user has replaced with this cluster, in an in-place restore or a recovery.
	// predecessors lists the still earlier clusters that preceded those and the ancestors. Both are collected from all
	// manifests.
	abandoned, predecessors []string
	// lineage has the same value in all catalogs of related clusters. See linkLineages.
	lineage string
	// owner is the location's ownership record, and isGuest is set if the cluster has never owned the location. Only
	// setOwner sets them.
	owner   format.Ownership
	isGuest bool
	// unverified is the same cluster, listed without signature verification. Only RecentCatalog sets it, if no trusted
	// key has signed anything yet, as after a key change. The writer would otherwise see an empty directory, and would
	// not know which branch numbers are taken.
	unverified *Catalog

	// ListErr is set if the cluster's directories cannot be listed. The catalog is empty in that case.
	ListErr error
	// Unreadable lists the backups whose manifests cannot be read or decoded.
	Unreadable []UnreadableBackup
	// Damaged lists the names of the backups in which check.VerifyBackup found a checksum mismatch.
	Damaged []string
	// unknown describes the objects with unknown names that may hold a state of the cluster, and unknownExtras
	// describes the others. See unknown.go.
	unknown, unknownExtras unknownObjects
	// Untrusted lists the manifests, and untrustedDeltas counts the deltas, that are not signed by a trusted key.
	Untrusted       []format.Manifest
	untrustedDeltas int
	// Orphans lists the snapshots and the temporary files in the data directory that belong to no manifest. The
	// temporary files include tombstones (see package prune).
	Orphans []objectstore.Object
}

// Catalogs returns a catalog for each cluster that has objects in the repository. It returns an error if the object
// store fails.
func (r Repository) Catalogs(ctx context.Context) ([]*Catalog, error) {
	return r.catalogs(ctx, math.MaxInt)
}

// RecentCatalogs is like Catalogs, but omits old deltas as RecentCatalog does.
func (r Repository) RecentCatalogs(ctx context.Context) ([]*Catalog, error) {
	return r.catalogs(ctx, RecentDeltas)
}

// catalogs is like Catalogs, but limits the number of deltas. See listDeltas for earlierDeltas.
func (r Repository) catalogs(ctx context.Context, earlierDeltas int) ([]*Catalog, error) {
	ids, err := r.Clusters(ctx)
	if err != nil {
		return nil, err
	}

	var all []*Catalog
	for _, id := range ids {
		c, err := r.catalog(ctx, id, earlierDeltas)
		switch {
		case IsInaccessible(err):
			all = append(all, &Catalog{Cluster: id, ListErr: err})
		case err != nil:
			return nil, err
		case c.hasObjects():
			all = append(all, c)
		}
	}

	// Read the record last. A cluster records its claim before its first backup, so the record covers all of them.
	owner, err := r.Owner(ctx)
	if err != nil {
		return nil, err
	}
	for _, c := range all {
		c.setOwner(owner)
	}

	inferAncestors(all)
	linkLineages(all)
	return all, nil
}

// hasObjects reports whether the listing has found anything, even if it is unusable.
func (c *Catalog) hasObjects() bool {
	unknown := c.unknown.count + c.unknownExtras.count
	return len(c.Branches)+len(c.Unreadable)+len(c.Orphans)+c.untrustedCount()+unknown > 0
}

// Catalog lists one cluster. It downloads all manifests. A delta is normally judged by its name alone, and is
// downloaded only if a backup or another delta ends in the middle of it.
//
// Unusable objects are recorded in the catalog and cause no error. Catalog returns an error if the object store fails.
func (r Repository) Catalog(ctx context.Context, cluster string) (*Catalog, error) {
	return r.catalog(ctx, cluster, math.MaxInt)
}

// RecentDeltas is the number of deltas that RecentCatalog keeps from before each branch's newest backup. It covers a
// few hours.
const RecentDeltas = 2000

// RecentCatalog is like Catalog, but is meant for writers. It omits most deltas that precede each branch's newest
// backup, so its memory usage does not grow with the length of the archive.
func (r Repository) RecentCatalog(ctx context.Context, cluster string) (*Catalog, error) {
	c, err := r.catalog(ctx, cluster, RecentDeltas)
	if err != nil || len(c.Branches) > 0 || c.untrustedCount() == 0 {
		return c, err
	}

	c.unverified, err = r.Unverified().catalog(ctx, cluster, RecentDeltas)
	return c, err
}

// catalog lists one cluster. It keeps at most earlierDeltas of the deltas that precede each branch's newest backup.
func (r Repository) catalog(ctx context.Context, cluster string, earlierDeltas int) (*Catalog, error) {
	c, backups, err := r.ListBackups(ctx, cluster)
	if err != nil {
		return nil, err
	}

	if err := r.AddArchive(ctx, c, backups, earlierDeltas); err != nil {
		return nil, err
	}
	return c, r.listOthers(ctx, c)
}

// AddArchive lists the deltas, and sorts them and the backups into the branches of c.
func (r Repository) AddArchive(ctx context.Context, c *Catalog, backups []format.Manifest, earlierDeltas int) error {
	if len(backups) > 0 {
		c.ancestors = backups[0].Ancestors
	}
	for _, m := range backups {
		c.abandoned = union(c.abandoned, m.Abandoned)
		c.predecessors = union(c.predecessors, m.Predecessors)
	}

	deltas, err := r.listDeltas(ctx, c, backups, earlierDeltas)
	if err != nil {
		return err
	}

	if c.Branches, err = r.findBranches(ctx, c.Cluster, backups, deltas); err != nil {
		return err
	}
	for _, b := range c.Branches {
		b.firstMarks = c.firstMarks
		b.firstDelta = c.FirstDeltas[b.Number]
	}
	return nil
}

// listManifests reads all manifests of the cluster. It returns the usable manifests, and records the others in c.
func (r Repository) listManifests(ctx context.Context, c *Catalog) ([]format.Manifest, error) {
	objects, err := r.findManifests(ctx, c)
	if err != nil {
		return nil, err
	}

	manifests := make([]format.Manifest, len(objects))
	errs := make([]error, len(objects))
	var reads errgroup.Group
	reads.SetLimit(ParallelReads)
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
			// The backup was pruned after the listing.
		case errors.Is(err, format.ErrUntrusted):
			c.Untrusted = append(c.Untrusted, manifests[i])
		case IsLost(err): // only this manifest is unusable, and the object store works
			name := strings.TrimSuffix(objects[i].Name, ".json")
			c.Unreadable = append(c.Unreadable, UnreadableBackup{Name: name, Stored: objects[i].Modified, Err: err})
		default:
			return nil, err
		}
	}
	return usable, nil
}

// findManifests returns the manifests in the cluster's manifest directory, and records the other entries in c.
func (r Repository) findManifests(ctx context.Context, c *Catalog) (manifests []objectstore.Object, _ error) {
	dir := path.Join(c.Cluster, format.ManifestDir)
	objects, err := r.Store.List(ctx, dir)
	if err != nil {
		return nil, err
	}

	for _, o := range objects {
		if !o.IsDir && strings.HasSuffix(o.Name, ".json") && !format.IsStray(o.Name) {
			manifests = append(manifests, o)
		} else if err := r.addUnknown(ctx, &c.unknown, dir, o, nil); err != nil {
			return nil, err
		}
	}
	return manifests, nil
}

// listData matches the snapshots in the data directory with the manifests. It sets Suspect and DataStored in backups,
// and records the objects without a manifest in c.
func (r Repository) listData(ctx context.Context, c *Catalog, backups []format.Manifest) error {
	objects, err := r.Store.List(ctx, path.Join(c.Cluster, format.DataDir))
	if err != nil {
		return err
	}

	byName := map[string]objectstore.Object{}
	for _, o := range objects {
		byName[o.Name] = o
	}
	hasManifest := map[string]bool{}
	for i, m := range backups {
		data, listed := byName[m.Data]
		backups[i].Suspect = !listed || data.Bytes != m.Bytes
		backups[i].DataStored = data.Modified
		hasManifest[m.Data] = true
	}
	for _, m := range c.Untrusted {
		hasManifest[m.Data] = true
	}

	for _, o := range objects {
		if hasManifest[o.Name] {
			continue
		}
		if err := r.addOtherData(ctx, c, o); err != nil {
			return err
		}
	}
	return nil
}

// addOtherData records an entry of the data directory to which no readable manifest refers. It may belong to an
// unreadable manifest, which only its name can tell.
func (r Repository) addOtherData(ctx context.Context, c *Catalog, o objectstore.Object) error {
	isOwner := func(u UnreadableBackup) bool { return u.Name == format.BackupOfData(o.Name) }
	owner := slices.IndexFunc(c.Unreadable, isOwner)
	isSnapshot := format.IsSnapshot(o.Name) && !format.IsStray(o.Name)

	switch {
	case !o.IsDir && owner >= 0:
		c.Unreadable[owner].addData(o)
	case !o.IsDir && (isSnapshot || format.IsTemporary(o.Name)):
		c.Orphans = append(c.Orphans, o)
	default:
		return r.addUnknown(ctx, &c.unknownExtras, path.Join(c.Cluster, format.DataDir), o, nil)
	}
	return nil
}

// listDeltas returns the trusted deltas in sorted order. Of the deltas that precede a branch's newest intact backup, it
// returns only the last keep. For example, with keep = 2:
//
//	listed     d1 d2 d3 d4 (newest backup) d5 d6
//	returned         d3 d4                 d5 d6
//
// It also sets untrustedDeltas, FirstDeltas, firstMarks and partial in c. In the example, the first delta is d1, and
// partial is true.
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
	addIfTrusted := func(d format.Delta) {
		if r.Keys.TrustsDelta(d) {
			all = append(all, d)
		} else {
			c.untrustedDeltas++
		}
	}

	// earlier collects the deltas that precede the newest backup, by branch number. Each list is trimmed whenever it
	// has grown to twice the limit, which bounds the memory without sorting after every delta.
	earlier := map[int][]format.Delta{}
	c.FirstDeltas = map[int]format.Delta{}
	c.firstMarks = newFirstMarks(backups)
	err := r.EachDelta(ctx, c, func(d format.Delta) {
		first, found := c.FirstDeltas[d.Branch]
		isFirst := !found || format.CompareDeltas(d, first) < 0
		if isFirst && r.Keys.TrustsDelta(d) {
			c.FirstDeltas[d.Branch] = d
		}
		c.firstMarks.add(d, r.Keys.TrustsDelta)

		if !d.Precedes(newest[d.Branch]) {
			addIfTrusted(d)
			return
		}
		earlier[d.Branch] = append(earlier[d.Branch], d)
		c.partial = c.partial || len(earlier[d.Branch]) > keep
		if len(earlier[d.Branch])/2 > keep {
			earlier[d.Branch] = lastDeltas(earlier[d.Branch], keep)
		}
	})
	if err != nil {
		return nil, err
	}

	for _, deltas := range earlier {
		for _, d := range lastDeltas(deltas, keep) {
			addIfTrusted(d)
		}
	}
	slices.SortFunc(all, format.CompareDeltas)
	return all, nil
}

// EachDelta calls visit for each of the cluster's deltas, in any order and without verifying signatures. It records
// names that it cannot decode in c.
func (r Repository) EachDelta(ctx context.Context, c *Catalog, visit func(format.Delta)) error {
	dir := path.Join(c.Cluster, format.ArchiveDir)
	return r.each(ctx, dir, func(o objectstore.Object) error {
		d, err := format.ParseDeltaName(c.Cluster, o.Name)
		if err != nil {
			return r.addUnknown(ctx, &c.unknown, dir, o, err)
		}

		d.Stored = o.Modified
		d.Suspect = o.Bytes != int64(d.Bytes)
		d.Disproved = c.isRecordedDamage(d)
		visit(d)
		return nil
	})
}

// lastDeltas sorts the deltas, and removes all but the last count.
func lastDeltas(deltas []format.Delta, count int) []format.Delta {
	slices.SortFunc(deltas, format.CompareDeltas)
	return slices.Delete(deltas, 0, max(len(deltas)-count, 0))
}

// ownBackups returns each of the cluster's usable backups once, from the oldest branch to the newest.
func (c *Catalog) ownBackups() (backups []format.Manifest) {
	for _, b := range c.Branches {
		backups = append(backups, b.OwnBackups()...)
	}
	return backups
}

// untrustedCount returns the number of objects that are not signed by a trusted key.
func (c *Catalog) untrustedCount() int { return len(c.Untrusted) + c.untrustedDeltas }

// DescribeIgnored describes the objects that are untrusted or have unknown names.
func (c *Catalog) DescribeIgnored() (notes []string) {
	for _, m := range c.Untrusted {
		notes = append(notes, fmt.Sprintf("backup %s of cluster %s is ignored: it fails verification, and %s",
			m.Name, c.Cluster, describeSigner(m)))
	}
	if c.untrustedDeltas > 0 {
		notes = append(notes, fmt.Sprintf("%d deltas of cluster %s are ignored: they fail verification",
			c.untrustedDeltas, c.Cluster))
	}
	return append(notes, c.describeUnknown(time.Time{})...)
}

// Ancestors returns the clusters that this cluster was restored or recovered from, nearest first. Only backups record
// this information.
func (c *Catalog) Ancestors() []string { return c.ancestors }

// NewestBranch returns the branch with the highest number, or nil if there are no branches.
func (c *Catalog) NewestBranch() *Branch {
	if c.unverified != nil {
		return c.unverified.NewestBranch()
	}
	if len(c.Branches) == 0 {
		return nil
	}
	return c.Branches[len(c.Branches)-1]
}

// NewestEnd returns the last revision of NewestBranch, or nil if there are no branches. The result is a slice because
// HeadOf takes a list of revisions.
func (c *Catalog) NewestEnd() []int64 {
	if b := c.NewestBranch(); b != nil {
		return []int64{b.End.Revision}
	}
	return nil
}

// Distrust treats the delta as damaged, even if its listed size is correct.
func (c *Catalog) Distrust(d format.Delta) { c.SetSuspect(map[string]bool{d.Path: true}) }

// SetSuspect sets the Suspect flag of each snapshot and delta whose path is a key of lost to the value in the map.
func (c *Catalog) SetSuspect(lost map[string]bool) {
	for _, b := range c.Branches {
		for i, m := range b.Backups {
			if suspect, checked := lost[m.DataPath()]; checked {
				b.Backups[i].Suspect = suspect
			}
		}
		for i, d := range b.Deltas {
			if suspect, checked := lost[d.Path]; checked {
				b.Deltas[i].Suspect = suspect
			}
		}
	}
}
