// Package lsm implements the production storage engine on top of Pebble, with separate files for large values.
//
//	lsm.go, snapshot.go      Pebble's options, and the engine's interfaces
//	values.go                the list of value files; values_read.go reads them, and values_write.go appends to them
//	values_sync.go           when appended values become durable
//	values_collect.go        which value files are rewritten without their deleted values; values_rewrite.go does that
//	loader.go                loads a snapshot from another member
//	enospc.go, reclaim.go    wait while the disk is full, and free space
//	damage.go, salvage.go    find corruption, and read a corrupt database
//	warm.go                  loads the files into the page cache after a start
//
// # Files
//
// The store's directory holds generations. A generation is one Pebble database with bytewise key order. It has no
// write-ahead log, because unflushed writes are replayed from the Raft log. The file "current" identifies the
// generation in use (current.go):
//
//	gen-<number>         directory of a generation; number: 16 lower-case hexadecimal digits
//	gen-<number>/*.val   its value files, in the format of package valuefile
//	gen-<number>-tables  tables of a snapshot that is being received
//	current              "gen-" number " " sum "\n"; sum: CRC-32C of "gen-" number, 8 lower-case hexadecimal digits
//
// A received snapshot becomes a new generation. Its rows arrive in key order and are written directly to tables, which
// Pebble ingests. The switch to the new generation is atomic: write current.tmp, sync it, rename it to current, and
// sync the directory.
//
// If the file "current" does not exist, the store is new. The directory is then empty, or holds generation 1 without
// tables, left by an interrupted first start. Data without that file, invalid contents of that file, and a missing
// generation are all corruption. At startup, the other generations are removed only after the current generation has
// been opened and read.
//
// Data at rest is protected by Pebble's block checksums. A mismatch is reported as an error that matches
// engine.ErrCorrupt and includes the file name. One case cannot be detected here: more than one flipped bit in Pebble's
// manifest looks like a torn write, so the store opens at an earlier state. The caller must therefore compare the
// store's applied index with the first index of the Raft log.
//
// # Value files
//
// Pebble would rewrite a large value two to five times, and read it through a second lookup and its block cache.
// Batch.Append therefore writes value rows to append-only files. A value row stays in Pebble if it was written with
// Set, if it is out of order or has a very long key, or if the disk is nearly full. Readers see both places as one.
//
// Compared with release 0.3.0, which keeps the values in Pebble, `bench kube --before` shows 1.1 to 1.2 times the Pod
// writes, with a fifth fewer bytes written and two thirds of the p99. The files take up to a tenth more disk space.
//
// Everything about the files except their records is a row in Pebble, and so changes atomically with the store's rows:
//
//	0xfe <file number (8)>   a file: number of records, offset of their end, size of the deleted records (varints),
//	                         first key, last key (length-prefixed)
//	v <revision> <key>       with an empty value, a "marker": this value row is deleted
//
// In this example, a and b are appended, a is deleted, and the collector rewrites the file:
//
//	step            files         rows in Pebble
//	append a, b     1: a b        file 1
//	delete a        1: a b        file 1, marker a
//	rewrite         1: a b, 2: b  file 2
//	flush           2: b          file 2
//
// Invariants:
//   - A record is durable before a flush refers to it, and a rewritten file is durable before a row refers to it.
//   - A record is dropped only if every open snapshot that could read it has its marker.
//   - A replaced file is removed only after a flush. The deletions and the replacement are durable then, so the state
//     after a power loss never lacks a value.
//
// A file that no row describes is thus left over from a crash, and Open removes it. Open never appends to an old file.
//
// # What we rely on beyond Pebble's API
//
//	lsm.go                     the experimental span policy, how level 0 is scored, and when the manifest is rotated
//	manifest.go, salvage.go    the formats and names of manifests and table blocks; a block is read with one call
//	ordered.go, buffered.go    the order in which Pebble creates, writes, syncs and reads files
//	values_sync.go, enospc.go  the write categories of flushes and compactions
//	damage.go                  how Pebble reports and retries failed background work
//	cache.go                   Pebble deducts its memtables from the block cache
//	reclaim.go, snapshot.go    the default level sizes, and how compactions are scheduled and canceled
package lsm
