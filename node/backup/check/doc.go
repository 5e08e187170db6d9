// Package check finds the damaged, missing and inaccessible objects of a backup location. A listing (package catalog)
// shows only names and sizes, so this package downloads objects, and flags those that fail as Suspect in the catalog.
//
// The checks differ in how much they read:
//
//	probe.go     opens snapshots, which reveals cold storage and missing permissions
//	verify.go    compares the checksums of the objects that a writer or pruning is about to rely on
//	check.go     examines a whole location within a download budget, and reports its Findings to the user
//	survey*.go   read every delta, and plan the replay with which package restore proves the archive
//
// Another process may prune the location meanwhile, so recheck.go lists it again before an object counts as missing.
package check
