// Package restore fills a new cluster's store from a backup location or from a snapshot file.
//
// Package catalog plans the restore as a Route, which consists of the target state and the backups that lead to it. Run
// loads the newest of those backups that it can read (load.go), replays the archived changes on top (replay.go), and
// raises the revision. Verify does the same in a temporary directory, and ProveArchive compares a replay of the archive
// with a new backup (prove.go). ImportFile loads a snapshot file, which contains only one state and needs no route.
package restore
