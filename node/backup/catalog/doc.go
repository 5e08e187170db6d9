// Package catalog lists a backup location and sorts its objects into histories. It makes every decision that follows
// from such a listing: where a writer continues (place.go), which backup and segments lead to a state (route.go), which
// objects are damaged (check.go), and which may be deleted (prune.go).
//
// # Histories, branches and lines
//
// A revision does not identify a state: after a rollback of all its volumes, a cluster uses the same revisions for
// other writes. A format.Position does. It is a revision with a digest of all writes up to it. A backup names its
// position, and a segment of the archive those that it leads from and to. A replay joins two objects only where their
// positions are equal, so it cannot mix two histories.
//
// The objects of one history form a Branch. A writer continues the cluster's newest branch if the end of that branch is
// part of its own history. Otherwise it begins the branch with the next number (Catalog.Place). A restored or recovered
// cluster has a new ID, and its backups name the clusters that it came from. All these clusters form a line.
//
// The first backup of a branch records where the other branches of its line have ended. It replaces those that have not
// grown since. The newest state of a line is the end of the only branch that is not replaced. No clock decides that. If
// there are several such branches, two clusters ran at the same time, and a person must choose.
package catalog
