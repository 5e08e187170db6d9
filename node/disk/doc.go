// Package disk is the layer that manages a member's files, except for the store's own files.
//
//   - datadir locks the data directory. It manages the member's identity, the directory's format version, and the
//     marker files that prevent a start.
//   - wal is the write-ahead log for Raft, stored in checksummed segments. It distinguishes a torn write from
//     corruption, and reports lost entries.
//   - vfs is the file system interface underneath both. For tests, vfstest provides an in-memory file system that
//     simulates power loss, and a wrapper that injects errors.
//   - extsort sorts more records than fit in memory, using disk space that the member can reclaim at any time.
//
// The package documentation of datadir and wal specifies their formats. This layer uses package raft only for its
// types. Package replication decides what is written and when.
package disk
