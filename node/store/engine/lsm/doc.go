// Package lsm implements the production storage engine on top of Pebble. lsm.go holds Pebble's options, enospc.go waits
// while the disk is full, and salvage.go reads a corrupt database. Two files help on slow disks: mover.go keeps large
// values from being rewritten, and warm.go loads the tables into the page cache after a start.
//
// # Files
//
// The store's directory holds generations. A generation is one Pebble database with bytewise key order. It has no
// write-ahead log, because unflushed writes are replayed from the Raft log. The file "current" identifies the
// generation in use (current.go):
//
//	gen-<number>         directory of a generation; number: 16 lower-case hexadecimal digits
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
package lsm
