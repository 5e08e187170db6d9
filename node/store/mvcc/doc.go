// Package mvcc stores the versions of keys as rows of an engine, and reads them at any revision. It knows no
// transactions, permissions or log: package kv decides what to write, and adds its own rows to each commit.
//
// One goroutine writes through a Batch. Each commit returns a Snapshot, which any number of Views read.
//
//	store.go, state.go        Store, Snapshot, and the numbers that are stored with each commit
//	version.go, span.go       KeyValue and Event; ranges and sets of keys
//	batch.go, write_set.go    writes, and reads that include them; lookup.go and cache.go find previous versions
//	partial.go                deletions that do not fit into memory, and their undoing after a crash
//	view.go, reader.go        reads of events, and of keys at a revision; budget.go lets the caller pause them
//	version_rows.go           rows k
//	history.go                rows h; history_batch.go fills them
//	value_separation.go       rows v; many_values.go reads many at once
//	lease_keys.go             rows a
//	region.go                rows s, and when regions are split and merged; region_tree.go holds them in memory
//	range_cache.go            the live keys of regions that are scanned often
//	count.go, count_past.go   the number of keys in a range, now and at an earlier revision
//	gc.go                     removal of compacted history
//	current.go, versions.go   passes over the whole store, for backups, hashes and the report of usage
//	invariants.go             checks of what gc.go, partial.go, region.go and range_cache.go promise
//
// # Versions and GC
//
// A write changes no earlier version. It adds a row k for reads, and an event for watchers and GC, which need the order
// of revisions. A deletion is a version too. The events of one batch share blocks of 32 KiB (rows h), and a large value
// has a row of its own (v). The versions of a key are neighbours, the newest first, so one seek finds a key at any
// revision.
//
// A compaction at revision C only records C. Reads and watchers may still begin at C. Later GC removes:
//
//  1. Sweep: each put that an event at C or earlier has replaced or deleted, with its row v.
//  2. Drop: each block whose events are all before C, with the rows k of the deletions in it.
//
// Here each write was a batch of its own, and the value of a@2 is large:
//
//	            rows k of a         rows k of b      rows v  blocks
//	            put@2 put@4 put@6   put@3 delete@5   a@2     2 3 4 5 6
//	compact 3:  put@2 put@4 put@6   put@3 delete@5   a@2       3 4 5 6   a read at 3 needs put@2
//	compact 4:        put@4 put@6   put@3 delete@5               4 5 6
//	compact 5:        put@4 put@6         delete@5                 5 6   a watcher may begin at 5
//	compact 6:              put@6                                    6
//
// If revisions 5 and 6 shared a block, that block and delete@5 would stay until a compaction at 7. While the continuous
// backup still needs the events after a revision R, GC works as if C were at most R+1. State.Purged is C-1 from the
// first step of GC on.
//
// Members may differ in their blocks, regions, separated values and progress of GC. What can be read is the same.
//
// # The cost of a read
//
// The key space is divided into regions of a few hundred keys, whose numbers of live and deleted keys are stored. A
// count adds them up, so it is cheap even right after a restart. A scan skips the older versions of a key with one
// seek, and skips each region that has been empty since the scan's revision. Regions that are scanned often, or whose
// keys are mostly deleted, are served from memory.
//
// # Rows
//
// The first byte of a row's key is its kind. Numbers are unsigned varints, those marked (s) are signed (zigzag)
// varints. A number with a size in bytes has a fixed size: big-endian in keys, little-endian in values. The last field
// fills the rest.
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
// An event in a history block: its revision minus the revision of the previous event, or its revision if it is
// the first; key (length-prefixed); the revision of the version that it replaces, or 0; unless that is 0, the stored
// size of that version's value, doubled, plus 1 if it is separated; the new version as in row k (length-prefixed). If a
// transaction puts a key and then deletes it, the put has an event with its value and no row k, and the deletion
// replaces nothing. The blocks of Batch.Blocks contain all values.
//
// A State: revision, compacted revision + 1, purged revision + 1, the two positions of GC (each a revision and a
// number), used bytes (s), history sum (8).
//
// Any change of these formats needs a new layout version (package kv).
//
// # Separated values
//
// Values of Options.ValueSeparationThreshold and more are stored in rows of their own (v), to which their row k and
// their event refer. They are written in order of revisions, so compactions of the database need not sort them. They
// still rewrite a value when GC has removed its neighbours: two to five times under updates of random keys. A read
// costs a second lookup. Counts, lists of keys and the measuring of responses need only the reference. A missing row,
// or a value with another checksum, is corruption. Members may separate different values; checksums do not depend on
// it.
//
// The member that receives a large value compresses it (Command.Compress). It has that form in the log, between the
// members, in the store and in snapshots to members. The store compresses values that reach it in another way. No
// value is stored more than 16 times smaller than it is, so the size of the volume bounds the work of reading all.
//
// # History sum
//
// The history sum identifies the writes up to a revision, which the revision itself does not after a rollback of all
// volumes. It is the sum of all events modulo 2^64. An event counts as the XXH64 of five numbers (8): the XXH64 of its
// key, the XXH64 of its value, its revision, its version and its lease. Unlike the state hash it can be computed from
// events alone, and also backwards. Backups rely on it, so it is frozen.
package mvcc
