package catalog

import (
	"cmp"
	"slices"
	"strings"

	"raftsman.dev/node/backup/format"
)

// Lineage is a group of related clusters, earlier clusters first. Every restore and recovery creates a new cluster ID,
// so one database has several IDs over time. For example, a repository holds the backups of four clusters:
//
//	A    the original
//	B    restored from a backup of A    A is B's ancestor
//	C    took B's place                 C has abandoned B
//	X    another database
//
// The lineages are [A B C] and [X]. Each Catalog lists one cluster's objects, grouped into branches.
type Lineage []*Catalog

// Lineages groups the catalogs by lineage. It skips catalogs without branches.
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

	// A successor has more earlier clusters than the cluster that it succeeds, so their number gives the order.
	for _, l := range lineages {
		slices.SortStableFunc(l, func(a, b *Catalog) int {
			return cmp.Compare(len(a.earlierClusters()), len(b.earlierClusters()))
		})
	}
	return lineages
}

// inferAncestors fills in the ancestors of each cluster that has no backup. Only backups record ancestors, nearest
// first. For example, if C's backups list the ancestors [B A], then B's ancestors are [A].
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

// linkLineages sets the lineage field of all catalogs. Two catalogs belong to the same lineage if they refer to a
// common cluster. An in-place restore can merge two lineages: the abandoned cluster's lineage and the restored data's
// lineage.
func linkLineages(all []*Catalog) {
	// namedBy maps each cluster ID to a catalog that refers to it. Each catalog starts a lineage of its own, which
	// absorbs the lineage of every earlier catalog that refers to one of the same IDs.
	namedBy := map[string]*Catalog{}
	for i, c := range all {
		c.lineage = c.Cluster
		for _, id := range c.relatedClusters() {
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

// relatedClusters returns the catalog's cluster, and all clusters that its backups refer to.
func (c *Catalog) relatedClusters() []string {
	ids := append(c.earlierClusters(), c.Cluster)
	seen := map[string]bool{} // by name, because many branches may have inherited the same backup
	for _, b := range c.Branches {
		for _, m := range b.Backups {
			if !seen[m.Name] {
				seen[m.Name] = true
				ids = append(ids, ReplacedClusters(m)...)
			}
		}
	}
	return union(ids)
}

// earlierClusters returns the IDs of all clusters that preceded this cluster.
func (c *Catalog) earlierClusters() []string { return union(c.ancestors, c.abandoned, c.predecessors) }

func (c *Catalog) hasBackups() bool {
	return slices.ContainsFunc(c.Branches, func(b *Branch) bool { return len(b.Backups) > 0 })
}

// DescribeBranch describes whether b holds the newest state of the lineage.
func (l Lineage) DescribeBranch(b *Branch) string {
	if b.summary.isGuest {
		return "of a cluster that has never owned the location"
	}

	all := slices.DeleteFunc(BranchesOf(l), func(other *Branch) bool { return other.summary.isGuest })
	if replacement := replacementOf(b, all); replacement != nil {
		return "replaced by branch " + replacement.ID
	}
	if salvage := b.Salvage(); salvage != nil {
		return "salvaged with " + salvage.Summary()
	}
	if len(Unreplaced(all)) > 1 {
		return "one of several that were written at the same time"
	}
	return "the newest"
}

// isInLineageOf reports whether c belongs to the given cluster or to one of its successors. "" matches any cluster.
func (c *Catalog) isInLineageOf(cluster string) bool {
	return cluster == "" || c.Cluster == cluster || slices.Contains(c.earlierClusters(), cluster)
}

// isAbandoned reports whether a user replaced the given cluster with another cluster in the repository.
func isAbandoned(cluster string, all []*Catalog) bool {
	return slices.ContainsFunc(all, func(c *Catalog) bool { return slices.Contains(c.abandoned, cluster) })
}

// union merges the lists into one sorted list without duplicates.
func union(lists ...[]string) []string {
	ids := slices.Concat(lists...)
	slices.Sort(ids)
	return slices.Compact(ids)
}

// ReplacedClusters returns the IDs of the other clusters that preceded m's cluster. They come from two lists.
// m.Replaces has the related branches that existed when m's branch began, by IDs of the form CLUSTER-NUMBER.
// m.Abandoned has the clusters that a user has explicitly given up for m's cluster.
func ReplacedClusters(m format.Manifest) []string {
	var clusters []string
	for id := range m.Replaces {
		cluster, _, _ := strings.Cut(id, "-")
		if cluster != m.ClusterID && format.IsClusterID(cluster) {
			clusters = append(clusters, cluster)
		}
	}
	return union(clusters, m.Abandoned)
}
