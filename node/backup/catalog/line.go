package catalog

import (
	"cmp"
	"slices"
)

// Line is a cluster with all that were restored or recovered from it, directly or not. Ancestors come first.
type Line []*Catalog

// Lines groups the catalogs that have a branch.
func Lines(all []*Catalog) []Line {
	var lines []Line
	for _, c := range all {
		if len(c.Branches) == 0 {
			continue
		}

		i := slices.IndexFunc(lines, func(l Line) bool { return l[0].root() == c.root() })
		if i < 0 {
			lines = append(lines, Line{c})
		} else {
			lines[i] = append(lines[i], c)
		}
	}

	for _, l := range lines {
		slices.SortStableFunc(l, func(a, b *Catalog) int { return cmp.Compare(len(a.Ancestors()), len(b.Ancestors())) })
	}
	return lines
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
				c.ancestors = []string{other.root()}
			}
		}
	}
}

func (c *Catalog) hasBackups() bool {
	return slices.ContainsFunc(c.Branches, func(b *Branch) bool { return len(b.Backups) > 0 })
}

// Standing says whether a branch has the newest state of the line.
func (l Line) Standing(b *Branch) string {
	all := branchesOf(l)
	if replacement := replacementOf(b, all); replacement != nil {
		return "replaced by branch " + replacement.ID
	}
	if len(unreplaced(all)) > 1 {
		return "one of several that were written at the same time"
	}
	return "the newest"
}

// isInLineOf reports whether the catalog is that of a cluster or of one of its successors. "" is any cluster.
func (c *Catalog) isInLineOf(cluster string) bool {
	return cluster == "" || c.Cluster == cluster || slices.Contains(c.Ancestors(), cluster)
}

// root returns the ID of the first cluster of the catalog's line.
func (c *Catalog) root() string { return rootOf(c.Cluster, c.Ancestors()) }

func rootOf(cluster string, ancestors []string) string {
	if len(ancestors) == 0 {
		return cluster
	}
	return ancestors[len(ancestors)-1]
}
