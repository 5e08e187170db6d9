// Package convert reads the data directory of a stopped etcd member, so that Raftsman can take its place. It supports
// the files of etcd 3.4 to 3.7, and never writes to them.
//
// Three packages share the work of a conversion:
//
//   - This package describes etcd's files (Read), imports its database (Import), and checks both in advance (Check).
//   - Package membership compares the descriptions of all members, and takes the steps. Begin reading there, in
//     conversion.go.
//   - Package datadir records the progress on disk, and keeps etcd from starting afterwards.
//
// # etcd's files
//
//	member/snap/db      the database. etcd commits it every 100 ms, so after a kill it lacks the last writes
//	member/wal/*.wal    the Raft log, which has every acknowledged write (wal.go)
//	member/snap/*.snap  snapshots of the v2 store, which has the member list up to etcd 3.5 (members.go)
//
// Only the database is imported. The log is read to find out whether a database lacks a write, but it is never
// replayed: that would need etcd's exact behaviour in every version.
package convert
