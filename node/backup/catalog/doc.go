// Package catalog lists a backup location and sorts its objects into histories. It makes every decision that follows
// from such a listing: where a writer continues (place.go), which backup and deltas lead to a state (route.go), which
// objects are damaged (check.go, verify.go), and which may be deleted (prune.go, prune_archive.go, prune_verify.go).
//
// # Histories, branches and lineages
//
// A revision does not identify a state: after a rollback of all its volumes, a cluster uses the same revisions for
// other writes. A format.Position does. It is a revision with a digest of all writes up to it. A backup names its
// position, and a delta of the archive those that it leads from and to. A replay joins two objects only where their
// positions are equal, so it cannot mix two histories.
//
// The objects of one history form a Branch. A writer continues the cluster's newest branch if the end of that branch is
// part of its own history. Otherwise it begins the branch with the next number (Catalog.Place). A restored or recovered
// cluster has a new ID, and its backups name the clusters that it came from. All these clusters form a lineage.
//
// The first backup of a branch records where the other branches of its lineage have ended. It replaces those that have
// not grown since. The newest state of a lineage is the end of the only branch that is not replaced. No clock decides
// that. If there are several such branches, two clusters ran at the same time, and a person must choose.
//
// In a restore in place or a recovery, a person has already chosen. The backups of the new cluster name the old one as
// abandoned. That puts both into one lineage, even if the data came from elsewhere. It also replaces all branches of
// the old cluster for good, because a member that was cut off may upload its last writes much later. A point that names
// such a branch still restores it. The leader reports any other cluster that is in the way (default.go).
//
// A salvaged backup (format.Salvage) has a new cluster ID and no ancestors, so it begins a lineage of its own. It
// replaces no branch, and no archive continues it. If the location also has the damaged cluster, a person must choose.
//
// # The choice of a backup
//
// The backup with the highest revision is not always the right one. It may belong to an abandoned history, and the
// archive after it may have a gap. Here a cluster reached revision 50, and was then rolled back to revision 20:
//
//	branch 1:  A@10  [11-20]  [21-30]  gap  B@40  [41-50]      A@10 is a backup, [11-20] a delta
//	branch 2:                 [21-25]  C@25  [26-28]           it inherits A and [11-20]
//
//	point                  branch  bases
//	the newest state       2       C, A   revision 28, because branch 2 replaces branch 1
//	revision 45            1       B      the gap rules out A
//	revision 35            1       none   refused; the error recommends revision 30
//	revision 23            both           refused; a person must name the branch
//	branch 2, revision 23  2       A      C is too new
//
// FindRoute first chooses the branch (point.go), then the revision (mark.go, if the point is a time), and then the
// bases (route.go). A restore loads the first base that it can read. If C is damaged, it loads A and replays three
// deltas instead of one. That takes longer, and gives the same state.
//
// Invariants (Route.CheckInvariants):
//
//  1. The route has the lineage, the branch and the revision that the point names. It never substitutes a nearby state.
//  2. The newest state is the end of its branch. Unless the point names that branch, no other one that the point may
//     mean replaces it. Otherwise B would bring back the writes that were rolled back.
//  3. The branch is one history. Objects that end at the same revision have the same digest there. If deltas continue
//     from that revision, one of them begins with that digest.
//  4. The bases are exactly the backups from which deltas lead to the revision without a gap, the newest first. A
//     point that names a backup admits no other one. There is at least one base.
//
// Names do not show the digests inside a delta. So the replay compares positions again at each delta.
package catalog
