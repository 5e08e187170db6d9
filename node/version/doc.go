// Package version defines the cluster version, which lets members of two releases serve one cluster.
//
// A new release may apply a command differently, or write a format that the previous release cannot read. If it did so
// immediately, members would diverge during a rolling upgrade, and the upgrade could not be rolled back. Therefore
// every member behaves like the release that the cluster version specifies, regardless of its own release. For example,
// with members a, b and c:
//
//	step                  a     b     c     cluster version   how to roll back
//	before                0.2   0.2   0.2   0.2
//	rolling upgrade       0.3   0.3   0.2   0.2               start 0.2 again
//	all upgraded          0.3   0.3   0.3   0.2               start 0.2 again
//	finalized             0.3   0.3   0.3   0.3               restore a backup
//
// The cluster version is part of the replicated state, and is raised by a command (command.VersionChange). All members
// therefore switch at the same log entry, even when they replay the log. etcd and CockroachDB work in the same way.
//
// Invariants:
//
//  1. The cluster version never decreases. An empty store has version First.
//  2. A member never accepts, applies or opens data of a version that it does not support. It reports an
//     UnsupportedError, which is never treated as corruption.
//  3. Every build implements all versions since First, because the log of an idle cluster may go back that far.
//
// The doc of package compatibility explains how to make a change that needs a new version.
package version
