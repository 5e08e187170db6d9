// Package catalog works out what a backup location contains, and decides which objects a restore needs, where a
// writer continues, and which cluster owns the location. The packages check and prune build on it.
//
// A location holds backups and deltas, which package format defines. A restore loads one backup, called the base, and
// replays deltas on top of it until it reaches the requested revision.
//
// # Branches
//
// A revision alone does not identify a state. If all volumes of a cluster are rolled back from revision 50 to revision
// 20, the cluster uses revision 21 again for a different write. A restore must never mix these two histories.
//
// Every object therefore records a format.Position, which is a revision plus a digest of all writes up to that
// revision. A backup records one position, and a delta records its start and end positions. Two objects fit together
// only where their positions are equal.
//
// A Branch is one history of a cluster, and consists of the objects of that history. A writer continues the cluster's
// newest branch if the end of that branch is part of the writer's own history. Otherwise, it starts a branch with the
// next number (Catalog.Place). The new branch inherits the objects from before the histories diverged.
//
// # Choosing a backup
//
// Suppose that the cluster above has these objects. A@10 is a backup at revision 10, and [11-20] is a delta:
//
//	branch 1:  A@10  [11-20]  [21-30]  gap  B@40  [41-50]
//	branch 2:                 [21-25]  C@25  [26-28]           inherits A and [11-20]
//
// The user specifies the state to restore as a Point, and FindRoute returns a Route to that state:
//
//	point                  branch  bases  explanation
//	the newest state       2       C, A   revision 28; B has a higher revision, but was rolled back
//	revision 45            1       B      A is unusable because of the gap
//	revision 35            1       none   rejected; the error recommends revision 30
//	revision 23            both           rejected; the user must specify the branch
//	branch 2, revision 23  2       A      C is too new
//
// The restore loads the first base that it can read. If C is damaged, it loads A and replays three deltas instead of
// one, which takes longer but produces the same state.
//
// # Finding the newest state
//
// A restored or recovered cluster gets a new ID, and its backups list the clusters that it came from. These related
// clusters form a Lineage. By default, a restore returns the newest state of the lineage. That state is determined
// without comparing the clocks of different clusters:
//
//  1. The first backup of each branch records where all other branches of the lineage ended at that moment.
//  2. The branch "replaces" each recorded branch that has not grown since then.
//  3. The newest state is the end of the only branch that is not replaced. If several branches remain, then several
//     clusters were running at the same time, and the user must choose a branch.
//
// There are three special cases:
//
//   - A cluster that has never owned the location is left out, and a takeover decides between the remaining branches.
//     owner.go explains both.
//   - In an in-place restore or a quorum recovery, the user has already chosen. The new cluster's backups list the old
//     cluster as "abandoned", which puts both clusters into one lineage even if the data came from elsewhere. The old
//     cluster's branches stay replaced even if they grow, because a partitioned member may upload its last writes much
//     later. They can still be restored by specifying the branch.
//   - A backup that was salvaged from a damaged member (format.Salvage) has a new cluster ID and no ancestors, so it
//     starts a separate lineage. It replaces no branch, and no archive continues it. If the location also contains the
//     damaged cluster, the user must choose between them.
//
// # Invariants
//
// Route.CheckInvariants verifies the following for a route:
//
//  1. The route has exactly the lineage, branch and revision that the point specifies. A nearby state is never
//     substituted.
//  2. The newest state is the end of the route's branch. Unless the point specifies the branch, no other branch that
//     matches the point replaces the route's branch. Otherwise, B in the example would bring back writes that were
//     rolled back.
//  3. The branch is a single history. Objects that end at the same revision have the same digest there. If any deltas
//     start at that revision, at least one of them starts with that digest.
//  4. The bases are exactly the backups from which the deltas lead to the revision without a gap, newest first. If the
//     point specifies a backup, that backup is the only base. There is at least one base.
//
// A listing does not show the digests inside a delta, so the replay compares the positions again for each delta.
//
// # Where to find things
//
//	listing     catalog.go reads a cluster, find_branches.go builds its branches, lineage.go links clusters
//	writing     place.go chooses the branch to write, default.go detects an ambiguous default restore
//	restoring   route.go chooses the branch (point.go), the revision for a time (mark.go), and the bases
//	owning      owner.go reads and writes the owner, claim.go has the rules, reserve.go applies them before a restore
//	explaining  unused.go reports newer data that a restore skips, empty.go explains a missing backup
//	damage      unreadable.go and unknown.go track unusable objects, verdicts.go and proof.go apply earlier checks
//	retention   period.go works out how far back the schedules keep the archive
//
// After changing a rule, run the randomized model test in package backup (make backup-model). It checks these rules
// against simulated clusters, rollbacks and storage faults.
package catalog
