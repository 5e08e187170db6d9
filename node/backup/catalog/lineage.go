package catalog

import (
	"cmp"
	"slices"
)

// Lineage is a cluster with all that were restored or recovered from it, directly or not. Ancestors come first.
type Lineage []*Catalog

// Lineages groups the catalogs that have a branch.
func Lineages(all []*Catalog) []Lineage {
	var lineages []Lineage
	for _, c := range all {
		if len(c.Branches) == 0 {
			continue
		}

		i := slices.IndexFunc(lineages, func(l Lineage) bool { return l[0].firstCluster() == c.firstCluster() })
		if i < 0 {
			lineages = append(lineages, Lineage{c})
		} else {
			lineages[i] = append(lineages[i], c)
		}
	}

	for _, l := range lineages {
		slices.SortStableFunc(l, func(a, b *Catalog) int { return cmp.Compare(len(a.Ancestors()), len(b.Ancestors())) })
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
			isReplaced := func(b *Branch) bool { return replacementOf(b, other.Branches) != nil }
			if other != c && slices.ContainsFunc(c.Branches, isReplaced) {
				c.ancestors = []string{other.firstCluster()}
			}
		}
	}
}

func (c *Catalog) hasBackups() bool {
	return slices.ContainsFunc(c.Branches, func(b *Branch) bool { return len(b.Backups) > 0 })
}

// DescribeBranch says whether a branch has the newest state of the lineage.
func (l Lineage) DescribeBranch(b *Branch) string {
	all := branchesOf(l)
	if replacement := replacementOf(b, all); replacement != nil {
		return "replaced by branch " + replacement.ID
	}
	if len(unreplaced(all)) > 1 {
		return "one of several that were written at the same time"
	}
	return "the newest"
}

// isInLineageOf reports whether the catalog belongs to a cluster or of one of its successors. "" is any cluster.
func (c *Catalog) isInLineageOf(cluster string) bool {
	return cluster == "" || c.Cluster == cluster || slices.Contains(c.Ancestors(), cluster)
}

// firstCluster returns the ID of the first cluster of the catalog's lineage.
func (c *Catalog) firstCluster() string { return firstClusterOf(c.Cluster, c.Ancestors()) }

func firstClusterOf(cluster string, ancestors []string) string {
	if len(ancestors) == 0 {
		return cluster
	}
	return ancestors[len(ancestors)-1]
}
