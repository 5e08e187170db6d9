// Package etcdfile writes and reads etcd's snapshot file, which `etcdctl snapshot save` creates and `etcdutl snapshot
// restore` accepts. It is the only format in which a cluster's state leaves Raftsman. Members send each other snapshots
// in a different format (see package snapshot).
//
// # Format
//
// The file is a bbolt database, followed by its 32-byte SHA-256. Integers in the buckets are 8 bytes, big-endian. A
// revision is encoded as the main revision, "_", and the number of the change within that revision. The values are
// protobuf messages from etcd's API.
//
//	bucket     key                              value
//	key        revision, plus "t" if deleted    mvccpb.KeyValue, which has only the key for a deletion;
//	                                            empty in a placeholder that only records a revision
//	lease      ID                               fields 1 ID, 2 TTL, 3 remaining TTL; Raftsman adds field 1000,
//	                                            which is 1 for a non-renewable lease (kv.Lease)
//	auth       "authEnabled"; "authRevision"    one byte; an integer
//	authUsers  name                             authpb.User
//	authRoles  name                             authpb.Role
//	meta       "finishedCompactRev",            a revision
//	           "scheduledCompactRev"
//	           "storageVersion"                 text, such as "3.6.0"
//
// The file's revision is the highest revision in the key and meta buckets. Other buckets (members, alarms) are neither
// written nor imported. Written files are compacted at their revision. When reading, the history is skipped unless the
// file is opened with OpenWithHistory.
//
// Older etcd versions stored data that Raftsman rejects, such as a permission for an empty range. Such data is omitted
// or adjusted, and File.Notes reports it. Only damage and the store's fixed limits prevent an import.
//
// The file member/snap/db in etcd's data directory is the same database without the checksum (see OpenWithoutChecksum).
// Unpack extracts either form from the compressed files that other tools write.
//
// # Writing as a stream
//
// The bbolt library can only write to files, so this package lays out the pages itself (pages.go). Pages are 4096
// bytes, with little-endian integers. A node is a leaf or a branch of a B+tree, and occupies one or more consecutive
// pages.
//
//	header  page number (8), flags (2: 1 branch, 2 leaf, 4 meta), elements (2), further pages of the node (4)
//	leaf    header; for each element: flags (4: 1 bucket), offset from the element to its key (4), key size (4),
//	        value size (4); then each key with its value. The value of a bucket is the page of its root (8) and a
//	        sequence (8)
//	branch  header; for each element: offset (4), key size (4), page of the child (8); then the first key of each
//	        child
//	meta    header, magic 0xED0CDAED (4), version 2 (4), page size (4), 0 (4), page of the root (8), 0 (8), page of
//	        the free list (8, all ones: none), number of pages (8), transaction (8), FNV-1a of these fields (8)
//
// Pages 0 and 1 are meta pages, which must state the total number of pages before any key is sent. The exact number
// depends on the order of all keys, which may not fit in memory. The scan of the keys therefore adds up their sizes,
// and the file gets the number of pages that keys of this size could need in the worst order. The meta pages are
// followed by the buckets, then zeros, and then the root on the last page. bbolt treats the zeros as free pages. They
// make up at most 3% of a large file.
//
// The same scan sorts the keys by revision (see package extsort). The branches follow all leaves, so the writer keeps
// the first key of each leaf in memory, which takes about 0.5 MiB for each GiB of the file.
//
// # Reading without a temporary file
//
// A snapshot file can be up to 16 times as large as its store, because its values are not compressed. Scan therefore
// reads files from Raftsman as a stream, in a single pass. Existing backups rely on the following layout, so it must
// not change:
//
//   - The buckets are meta, auth, authRoles, authUsers, lease and key, in this order, so that a reader knows everything
//     else by the time it reaches the keys.
//   - Each bucket consists of its leaves in order, its branches with the root last, and one page of zeros.
//   - No key has more than one record.
//
// Early builds of release 0.2.0 wrote the keys before the leases and the meta bucket. Such a file is streamed twice
// (see keys_first.go).
//
// In a file from etcd, the pages can be in any order, so Open needs such a file on disk.
package etcdfile
