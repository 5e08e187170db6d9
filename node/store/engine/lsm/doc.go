// Package lsm is the storage engine for production. Pebble's options are in lsm.go, waiting on a full disk is in
// enospc.go, and the reading of a damaged database in remains.go. For slow disks, mover.go keeps large values from
// being written again, and warm.go reads the tables ahead after a start.
//
// # Files
//
// The store's directory holds generations. A generation is one Pebble database, in the order of its keys' bytes and
// without a write-ahead log: entries that were not flushed are applied again from the Raft log. The file current names
// the current generation (current.go):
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
// Data at rest is protected by Pebble's block checksums. A mismatch is reported as an error that matches ErrCorrupt and
// names the file. One case cannot be detected here: more than one bad bit in Pebble's manifest looks like a torn write,
// and the store opens at an earlier state. The caller must therefore compare its position with the first index of the
// log.
package lsm
