// Package convert turns a stopped etcd cluster into a Raftsman cluster in place: Raftsman is started on the data
// directory of each etcd member. It supports the files of etcd 3.4 to 3.8, and never modifies their contents.
//
// Start reading at converter.go, in which the members agree on a database and create the cluster from it. The package
// also inspects etcd's files (Read, Source.Digest), imports the database (Source.Import), and offers a dry run (Check).
//
// These parts of a conversion are in other packages:
//
//	node        finds etcd's files at the start, and restarts the member around the import (conversion.go)
//	bootstrap   calls the Converter until the cluster is open, and logs why it waits
//	survey      defines what the members report to each other about etcd's files (etcd.go)
//	splitbrain  checks that --force-new-cluster on a restored member creates no second cluster (dropped.go)
//	datadir     records the progress on disk, and prevents etcd from starting afterwards (etcd.go)
//
// # etcd's files
//
//	member/snap/db      the database; etcd commits it every 100 ms, so after a kill it lacks the last writes
//	member/wal/*.wal    the Raft log, which contains every acknowledged write (wal.go)
//	member/snap/*.snap  snapshots of the v2 store, which holds the member list up to etcd 3.5 (members.go)
//
// Only the database is imported. The log is read to detect whether the database lacks any writes (applied.go), but it
// is never replayed, because that would require reproducing the exact behavior of every etcd version.
package convert
