// Package kv is the multi-version store: the state machine that applies the commands of the replicated log. It does not
// depend on Raft: the caller passes the index and term of every entry, and the store saves them in the same write as
// the data.
//
// All members apply the same commands in the same order and reach the same logical state. Nothing local (clock, random
// numbers, map order) influences it.
//
// # Files (layout version 6)
//
// The state consists of rows, pairs of a key and a value, in an engine (package engine): Pebble in production (package
// lsm), memory in simulations. On Pebble, the store's directory holds generations. A generation is one Pebble database,
// in the order of its keys' bytes and without a write-ahead log: entries that were not flushed are applied again from
// the Raft log. The file current names the current generation:
//
//	gen-<number>         directory of a generation; number: 16 lower-case hexadecimal digits
//	gen-<number>-tables  tables of a snapshot that is being received
//	current              "gen-" number " " sum "\n"; sum: CRC-32C of "gen-" number, 8 lower-case hexadecimal digits
//
// A received snapshot becomes a generation of its own. Its rows arrive in key order and are written directly to tables,
// which Pebble ingests. The switch is atomic: write current.tmp, sync it, rename it to current, sync the directory.
//
// Without the file current the store is new: it holds nothing, or generation 1 without tables from an interrupted
// start. Data without the file, any other content of it, and a missing generation are corruption. At start the current
// generation is opened and read, and only then all others are removed.
//
// # Rows
//
// The first byte of a row's key is its kind. Numbers are unsigned varints, those marked (s) are signed (zigzag)
// varints. A number with a size in bytes has a fixed size: big-endian in keys, little-endian in values. The last field
// fills the rest.
//
//	m v                  layout version (1)
//	m a                  applied index and its term, configuration index, revision, compacted revision + 1,
//	                     purged revision + 1, the two positions of GC (each a revision and a number), used bytes (s),
//	                     flags (1): 1 open to clients, 2 a list of alarms follows, each a member and a type (1);
//	                     state hash (4), history sum (8), membership. Written with every batch
//	m o                  origin of a cluster that did not begin empty: its first revision, the revision of its data
//	                     before that, then the IDs of its ancestors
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
//	l <lease (8)>        lease: granted TTL in seconds (s), remaining TTL in seconds by the newest checkpoint or
//	                     0 (s), index of the entry that granted it, name of its owner
//	a <lease (8)> <key>  a key that is attached to a lease; the value is empty
//	u                    all users and roles, in the format of package auth; missing before their first change
//	w <origin (8)>       deduplication window of one proposing member: boot, floor, then words (8). Bit i of word n
//	                     is set if sequence (floor/64+n)*64+i was applied. Bits below the floor are 0; those
//	                     commands count as applied
//
// An event in a history block: its revision minus that of the event before it in the block, or its revision if it is
// the first; key (length-prefixed); the revision of the version that it replaces, or 0; unless that is 0, the stored
// size of that version's value, doubled, plus 1 if it is separated; the new version as in row k (length-prefixed). If a
// transaction puts a key and then deletes it, the put has an event with its value and no row k, and the deletion
// replaces nothing. The blocks that Options.OnChange receives contain all values.
//
// Any change of a row's format needs a new layout version. A store or snapshot of another version is rejected.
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
// # History
//
// A write adds a row k and an event, and changes no earlier row. The versions of a key are neighbours, the newest
// first. So one seek finds a key at any revision, and a scan passes the older versions of a key with one seek. Rows k
// serve reads; the events serve watchers, the archive and GC, which need the order of revisions.
//
// A compaction changes only the compacted revision, the oldest one that can be read. GC purges the unreadable history
// later, in small steps and without a lookup (compact.go). It follows the events with two positions. The first removes
// the versions that the events up to the compacted revision have replaced. The second removes the blocks whose events
// are all older than that revision, and the rows of their deletions. An event that stays because it shares a block with
// later ones may refer to a missing value; no read returns such an event.
//
// The store counts the size of the rows k, v and h as it writes and removes them (Store.UsedBytes).
//
// With Options.RetainHistory, GC also keeps the events that the archive still needs (Store.RetainAfter).
//
// Members may differ in the boundaries of blocks, and in the progress of GC. What can be read is the same.
//
// # Large deletions
//
// A range or a revocation may delete any number of keys at one revision. Once such deletions take Options.PieceBytes of
// memory, the batch writes its keys and events to the database as a piece, and continues empty. Its last commit adds
// the rest, with the leases, users, deduplication windows and the applied row (pieces.go).
//
// Until that commit, readers and snapshots use a snapshot of the database from before the first piece. After a crash
// the database may have some of the pieces. They need no mark: only pieces have events after the revision of the
// applied row. Open undoes them. It removes these events and their versions, and attaches the keys to their earlier
// leases. The log then applies the entries again. Members may differ in their pieces; only the boundaries of history
// blocks depend on them.
//
// Options.OnChange receives no events of a batch with pieces. GC and the Loader also take a large revision in parts.
//
// # Memory
//
// Besides the engine's own memory, a store holds the deduplication windows and the leases without their keys, which it
// reads when it opens, a cache of the newest versions without values (Options.CacheSlots), the known counts, and
// the latest counts at earlier revisions.
//
// # Counts
//
// A range returns the number of all its keys, also of those beyond its limit. To avoid a full scan, the store keeps the
// number of keys for parts of the key space, called stretches (package rangecount). A count adds up the stretches
// within its range and scans only the rest. Each scan records new stretches with Options.StretchKeys keys each. They
// are kept in memory only and no result depends on them. After a start or a switch to a snapshot they are collected
// again.
//
// The known counts are published together with the state that they belong to. Each commit updates them and notifies the
// scans that are running on an older state, which update their own counts before they publish them. Counts are dropped
// if the scan began on a state that was not the published one, missed a change, or failed. The count at an earlier
// revision is the present one, corrected by the events since, or that of an earlier page of the same list
// (count_past.go).
//
// With a million keys, a page of 500 keys and its count takes 3 ms of CPU time instead of 357 ms (BenchmarkCount), and
// the stretches take about 250 KiB. To remove them, let rangeCount.countView scan the whole range, and delete package
// rangecount, countScan and the counts of the publisher. Nothing on disk changes.
//
// # Backups
//
// View.CurrentByRevision reads a state without its history, in the order of revisions. Store.Load writes such a state
// into an empty store: each version keeps its original revision, and the history begins at the revision of the state,
// as after a compaction and GC. The Loader then replays later events, from an archive or from a running etcd.
//
// # Results
//
// Only the member whose client waits needs the responses of a command. For entries with NoAnswer, which are commands of
// other members and entries that are replayed at start, Apply only counts their size. A batch ends early once the
// writes and responses of its entries take about 4 MiB, because an entry can write far more than its own size.
//
// # Limits
//
// A command carries its Limits, and package limit has the fixed ones. A transaction does all its reads before its first
// write (plan.go), and counts their work and their size as it goes (work.go). The counts follow from the logical state,
// so all members reject the same commands. Census checks data before an import.
//
// A read that is not in the log has no limit of its own. Its caller passes a Budget, and can pause or stop it.
//
// # Checksums
//
// StateHash is a running CRC-32C of everything that commands have written, in order. A put adds the length of the key,
// the key and the version as in row k with a value that is not separated. A deletion adds the length of the key, the
// key and four zero bytes. A change of a lease adds the key and the value of row l, both length-prefixed, with an empty
// value if the lease was revoked. A compaction adds "h" and the key of row h for the compacted revision and number 0,
// both length-prefixed. A change of users or roles adds the key and the value of row u in the same way.
// A change of the alarms adds "ma" and their new list.
//
// The history sum identifies the writes up to a revision, which the revision itself does not after a rollback of all
// volumes. It is the sum of all events modulo 2^64. An event counts as the XXH64 of five numbers (8): the XXH64 of its
// key, that of its value, its revision, its version and its lease. Unlike the state hash it can be computed from events
// alone, and also backwards. Backups rely on it, so it is frozen.
//
// Data at rest is protected by Pebble's block checksums. A mismatch is reported as an error that matches ErrCorrupt and
// names the file. One case cannot be detected here: more than one bad bit in Pebble's manifest looks like a torn write,
// and the store opens at an earlier state. The caller must therefore compare Applied with the first index of the log.
//
// A damaged store stays in use (damage.go): only the reads that meet the damage fail, and the commands whose outcome
// depends on such a read. Store.Check looks for damage, and Salvage copies what is readable (salvage.go).
//
// A snapshot contains all rows in key order. A chunk of it is a sequence of rows, each as length-prefixed key and
// value.
package kv
