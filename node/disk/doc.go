// Package disk is the layer that keeps the files of a member, except for the store's files.
//
//   - datadir locks the data directory. It holds the member's identity, the format version of the whole directory, and
//     the marks that prevent a start.
//   - wal is the Raft log: segments with checksums. It tells a torn write from damage, and reports lost entries.
//   - vfs is the file system below both. For tests, vfstest has one in memory that can lose power, and one that
//     injects errors.
//   - extsort sorts more records than fit in memory, in disk space that the member can take back at any time.
//
// The package docs of datadir and wal specify their formats. The layer imports only the types of package raft. Package
// replication decides what is written, and when.
package disk
