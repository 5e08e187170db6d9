// Package catalogtest writes synthetic backup locations for the tests of the packages catalog, check and prune.
//
// A test creates a Fixture with New. AddBackup(name, schedule, revision, age) stores a backup, and AddDelta(first,
// last, marks...) stores a delta. MarkAt(second, revision) records which revision was current at a Unix time. A
// backup's start time is the second that equals its revision. The schedule "" means a manual backup.
//
// WantRoutes maps each restore request to a part of the expected error, or to the expected route. For example, "c1-2:
// a+3=30" means branch 2 of cluster c1, backup a, and 3 deltas to reach revision 30.
package catalogtest
