package catalog

import (
	"context"
	"fmt"
	"path"
	"slices"

	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/objectstore"
)

// DeltasAfter returns, in order, the trusted deltas of the cluster whose names sort after the name of last. These are
// the deltas of last's branch that start later, and those of most later branches. Unlike a Catalog, it takes the same
// time for an archive of any length. isUsable is false if such a name is not that of a trusted delta, which a Catalog
// can explain.
func (r Repository) DeltasAfter(
	ctx context.Context, cluster string, last format.Delta,
) (deltas []format.Delta, isUsable bool, err error) {
	isUsable = true
	dir := path.Join(cluster, format.ArchiveDir)
	err = r.Store.EachAfter(ctx, dir, path.Base(last.Path), func(o objectstore.Object) {
		d, err := format.ParseDeltaName(cluster, o.Name)
		switch {
		case format.IsStray(o.Name):
		case err != nil || !r.Keys.TrustsDelta(d):
			isUsable = false
		case d.Branch >= last.Branch:
			d.Stored = o.Modified
			deltas = append(deltas, d)
		}
	})

	slices.SortFunc(deltas, format.CompareDeltas)
	return deltas, isUsable, err
}

// CheckEnd returns an error if an object that cannot be used may continue the cluster's history beyond b, which is nil
// if the catalog has no branch.
func (c *Catalog) CheckEnd(b *Branch) error {
	isLater := func(m format.Manifest) bool { return b == nil || m.Stored.After(b.LastStored()) }
	if i := slices.IndexFunc(c.Untrusted, isLater); i >= 0 {
		return fmt.Errorf("backup %s of cluster %s %s: add that cluster's key to the trusted public keys",
			c.Untrusted[i].Name, c.Cluster, describeSigner(c.Untrusted[i]))
	}
	if b == nil {
		return nil
	}
	return c.otherFormatSince(b.End.Time)
}
