// Package version defines the cluster version, which lets members of two releases serve one cluster.
//
// A new release may apply a command differently, or write a format that the previous one cannot read. If it did so
// from its first start, members would diverge during a rolling upgrade, and the upgrade could not be taken back. So a
// member behaves like the release that the cluster version names, whichever release it is itself:
//
//	step                  a     b     c     cluster version   way back
//	before                0.2   0.2   0.2   0.2
//	rolling upgrade       0.3   0.3   0.2   0.2               start 0.2 again
//	all upgraded          0.3   0.3   0.3   0.2               start 0.2 again
//	finalized             0.3   0.3   0.3   0.3               restore a backup
//
// The cluster version is part of the store's state, and a command raises it (command.VersionChange). All members
// therefore switch at the same entry, also when they replay the log. etcd and CockroachDB work in the same way.
//
// Invariants:
//
//  1. The cluster version never falls. An empty store has First.
//  2. A member does not accept, apply or open anything of a version that it does not support. It reports an
//     UnsupportedError, which is never taken for damage.
//  3. Every build has the rules of all versions from First on, because the log of a quiet cluster may begin there.
//
// The doc of package compatibility says how to make a change that needs a new version.
package version
