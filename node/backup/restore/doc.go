// Package restore fills the store of a new cluster from a backup location or from a snapshot file.
//
// Package catalog chooses the route to the requested state. Run loads the newest backup of that route that it can read
// (load.go), replays the archive on it (replay.go), and raises the revision. Verify does the same in a temporary
// directory. ImportFile loads a snapshot file, which has only one state and needs no route.
package restore
