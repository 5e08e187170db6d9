package catalog

import (
	"cmp"
	"slices"
)

// Lineage is a cluster with all that were restored or recovered from it or in its place, directly or not. Earlier
// clusters come first.
type Lineage []*Catalog

// Lineages groups the catalogs that have a branch.
func Lineages(all []*Catalog) []Lineage {
	var lineages []Lineage
	for _, c := range all {
		if len(c.Branches) == 0 {
			continue
		}

		i := slices.IndexFunc(lineages, func(l Lineage) bool { return l[0].lineage == c.lineage })
		if i < 0 {
			lineages = append(lineages, Lineage{c})
		} else {
			lineages[i] = append(lineages[i], c)
		}
	}

	for _, l := range lineages {
		slices.SortStableFunc(l, func(a, b *Catalog) int {
			return cmp.Compare(len(a.earlierClusters()), len(b.earlierClusters()))
		})
	}
	return lineages
}

// inferAncestors places the clusters that have no backup, as far as the backups of others name them.
func inferAncestors(all []*Catalog) {
	for _, c := range all {
		if c.hasBackups() {
			continue
		}

		for _, other := range all {
			if i := slices.Index(other.ancestors, c.Cluster); i >= 0 {
				c.ancestors = other.ancestors[i+1:]
				break
			}
		}
	}
}

// linkLineages puts two catalogs into one lineage if they name a common cluster. A restore in place can join two
// lineages: that of the abandoned cluster, and that of the restored data.
func linkLineages(all []*Catalog) {
	namedBy := map[string]*Catalog{}
	for i, c := range all {
		c.lineage = c.Cluster
		for _, id := range c.relatives() {
			if other := namedBy[id]; other != nil && other.lineage != c.lineage {
				renameLineage(all[:i], other.lineage, c.lineage)
			}
			namedBy[id] = c
		}
	}
}

func renameLineage(all []*Catalog, from, to string) {
	for _, c := range all {
		if c.lineage == from {
			c.lineage = to
		}
	}
}

// relatives returns the catalog's cluster, and all clusters that its backups name.
func (c *Catalog) relatives() []string {
	ids := append(c.earlierClusters(), c.Cluster)
	for _, b := range c.Branches {
		for _, m := range b.Backups {
			ids = union(ids, replacedClusters(m))
		}
	}
	return ids
}

// earlierClusters returns all clusters that this one has succeeded.
func (c *Catalog) earlierClusters() []string { return union(c.ancestors, c.abandoned, c.predecessors) }

func (c *Catalog) hasBackups() bool {
	return slices.ContainsFunc(c.Branches, func(b *Branch) bool { return len(b.Backups) > 0 })
}

// DescribeBranch says whether a branch has the newest state of the lineage.
func (l Lineage) DescribeBranch(b *Branch) string {
	all := branchesOf(l)
	if replacement := replacementOf(b, all); replacement != nil {
		return "replaced by branch " + replacement.ID
	}
	if s := b.Salvage(); s != nil {
		return "salvaged with " + s.Summary()
	}
	if len(unreplaced(all)) > 1 {
		return "one of several that were written at the same time"
	}
	return "the newest"
}

// isInLineageOf reports whether the catalog belongs to a cluster or of one of its successors. "" is any cluster.
func (c *Catalog) isInLineageOf(cluster string) bool {
	return cluster == "" || c.Cluster == cluster || slices.Contains(c.earlierClusters(), cluster)
}

// isAbandoned reports whether a cluster was given up for another one in the repository.
func isAbandoned(cluster string, all []*Catalog) bool {
	return slices.ContainsFunc(all, func(c *Catalog) bool { return slices.Contains(c.abandoned, cluster) })
}

// union returns the sorted IDs of some lists, each ID once.
func union(lists ...[]string) []string {
	ids := slices.Concat(lists...)
	slices.Sort(ids)
	return slices.Compact(ids)
}
