// Package prune deletes old backups and deltas from a backup location.
//
// A backup consists of a snapshot and a manifest. A restore or a rollback starts a new branch that replaces the old
// one. A backup is Suspect if its snapshot is missing or damaged.
//
// Pruning must never delete an object that a retained state needs, so it builds a complete plan before it deletes
// anything:
//
//  1. findSeries (series.go) finds the branches to prune: the current branch, and the branches that it has replaced.
//  2. planPrune (plan.go) decides which backups have expired, and where each branch's archive of deltas must start.
//     boundArchive limits the archive in time.
//  3. keepBridges (bridge.go) keeps expired backups that are needed after a gap in the archive.
//  4. verifyAnchors (anchors.go) verifies the backups that the plan relies on, and keeps substitutes for damaged
//     backups.
//  5. pruner.run deletes the expired backups, then the orphaned snapshots, and then the deltas.
//
// DeleteBackup deletes a single backup by name. Both kinds of deletion leave a tombstone while they run (tombstone.go).
//
// After changing a rule, run the randomized model test in package backup (make backup-model).
package prune
