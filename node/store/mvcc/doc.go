// Package mvcc implements multi-version storage: it stores every version of a key as a row (a key-value pair of the
// storage engine), and reads keys at any revision. It knows nothing about transactions, permissions or the Raft log.
// Package kv decides what to write, and adds its own rows to each commit.
//
// A single goroutine writes through a Batch. Each commit returns a Snapshot, which any number of Views can read.
//
//	store.go, state.go        Store, Snapshot, and the counters that are stored with each commit
//	version.go, span.go       KeyValue and Event; ranges and sets of keys
//	batch.go, write_set.go    writes, and reads that include them; lookup.go and cache.go find previous versions
//	partial.go                deletions that do not fit into memory, and their rollback after a crash
//	view.go, reader.go        reads of events, and of keys at a revision; budget.go lets the caller pause them
//	version_rows.go           version rows (k)
//	history.go                history blocks (h); history_batch.go builds them
//	value_separation.go       value rows (v); many_values.go reads many at once
//	lease_keys.go             attachment rows (a), which list the keys of each lease
//	region.go                 region rows (s), splits and merges; region_tree.go holds the regions in memory
//	range_cache.go            a cache of the live keys of frequently read regions; range_entry.go has one region's
//	                          keys, range_reads.go reads them, and range_policy.go chooses the regions
//	count.go, count_past.go   the number of keys in a range, now and at an earlier revision
//	gc.go                     garbage collection (GC) of compacted history
//	current.go, versions.go   full scans, for backups, hashes and the usage report
//	revision_order.go         the keys in revision order, for backups; bulk_load.go sorts them back for a restore
//	invariants.go             checks of the invariants in gc.go, partial.go, region.go and range_cache.go
//
// # Versions and GC
//
// A write never modifies an earlier version. It adds a version row for reads, and an event for watchers and GC, which
// need the changes in revision order. A deletion is a version too. The events of one batch are packed into history
// blocks of 32 KiB, and a large value gets a separate value row. The versions of a key are adjacent, newest first, so a
// single seek finds a key at any revision.
//
// A compaction at revision C only records C. Reads and watchers may still start at C. GC removes rows later, in two
// phases:
//
//  1. Sweep: remove each put that an event at or before C has replaced or deleted, together with its value row.
//  2. Drop: remove each history block whose events are all before C, together with the version rows of the deletions in
//     that block.
//
// In this example each write was a separate batch, and the value of a@2 (key a at revision 2) is large:
//
//	            rows k of a         rows k of b      rows v  blocks
//	            put@2 put@4 put@6   put@3 delete@5   a@2     2 3 4 5 6
//	compact 3:  put@2 put@4 put@6   put@3 delete@5   a@2       3 4 5 6   a read at 3 needs put@2
//	compact 4:        put@4 put@6   put@3 delete@5               4 5 6
//	compact 5:        put@4 put@6         delete@5                 5 6   a watcher may begin at 5
//	compact 6:              put@6                                    6
//
// If revisions 5 and 6 shared a block, that block and delete@5 would stay until a compaction at 7. While the continuous
// backup still needs the events after a revision R, GC works as if C were at most R+1. State.Purged is set to C-1 in
// the first GC step.
//
// Members may differ in their block boundaries, regions, separated values and GC progress, but reads return the same
// results on all members.
//
// # Read cost
//
// The key space is divided into regions: contiguous ranges of a few hundred keys, whose numbers of live and deleted
// keys are stored. A count adds up these numbers, so it is cheap even right after a restart. A scan skips the older
// versions of a key with one seek, and skips every region that has been empty since the scan's revision. Regions that
// are read often, or whose keys are mostly deleted, are served from memory.
//
// # Row formats
//
// The first byte of a row's key is its kind. Numbers are unsigned varints, except that (s) denotes a signed (zigzag)
// varint. A number followed by a size in bytes has that fixed size, and is big-endian in keys and little-endian in
// values. The last field extends to the end of the key or value.
//
//	k <key> 0 1 <inverted revision (8)>
//	                     version of a key: create revision, modification revision, version, lease (s), value. Empty
//	                     for a deletion. Each zero byte of the key is followed by 0xff. If the value is separated: a
//	                     zero byte, the four numbers, the value's size, the size of its row, and its XXH64 (8)
//	v <revision (8)> <key>
//	                     separated value of the version that was written at that revision; a block of S2 if the row
//	                     is smaller than the value
//	h <revision (8)> <number (4)>
//	                     history block: events of one batch, up to about 32 KiB or one larger event. The row's key
//	                     is the position of the block's last event: its revision, and its number within that
//	                     revision, from 0
//	a <lease (8)> <key>  a key that is attached to a lease; the value is empty
//	s <key>              the region from this key up to the next row s: number of live keys, number of deleted keys,
//	                     revision of the last deletion. The first region has the empty key
//
// An event in a history block consists of:
//
//   - its revision minus the revision of the previous event, or its full revision if it is the first in the block
//   - the key (length-prefixed)
//   - the revision of the version that it replaces, or 0
//   - unless that is 0: the stored size of the replaced value, doubled, plus 1 if that value is separated
//   - the new version, encoded as in a version row (length-prefixed)
//
// If a transaction puts a key and then deletes it, the put has an event with its value but no version row, and the
// deletion replaces nothing. The blocks that Batch.Blocks returns contain all values, including separated ones.
//
// A State is encoded as: revision, compacted revision + 1, purged revision + 1, the positions of the two GC phases
// (each a revision and an event number), used bytes (s), history sum (8).
//
// Any change to these formats requires a new layout version (see package kv).
//
// # Separated values
//
// Values of at least Options.ValueSeparationThreshold bytes are stored in separate value rows, which the version row
// and the event refer to. Value rows are written in revision order, so from cluster version 0.4 on, the engine appends
// them to files of their own (see package lsm). It rewrites a value only when GC has removed many of its neighbours.
// Reading a separated value costs a second read, but counts, keys-only lists and response size estimates need only
// the reference. A missing value row or a checksum mismatch is corruption. Members may separate different values, and
// checksums do not depend on that choice.
//
// The member that receives a large value from a client compresses it (Command.Compress). The value stays compressed in
// the log, on the network between members, in the store, and in snapshots sent to members. The store compresses values
// that reach it uncompressed. The compression ratio is limited to 16, so the volume size bounds the work of reading all
// values.
//
// # History sum
//
// The history sum is a checksum of all writes up to a revision. The revision alone does not identify these writes,
// because revisions are reused if all volumes are rolled back. The history sum is the sum of all event hashes modulo
// 2^64. An event's hash is the XXH64 of five 8-byte numbers: the XXH64 of its key, the XXH64 of its value, its
// revision, its version and its lease. Unlike the state hash of package kv, the history sum can be computed from events
// alone, both forwards and backwards. Backups rely on it, so its definition must never change.
package mvcc
