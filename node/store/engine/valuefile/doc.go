// Package valuefile reads and writes the files that hold the store's large values. Package lsm decides which files
// exist, when they are synced, and when they are rewritten.
//
// A value file is written once, from start to end. It holds value rows (engine.ValueKind) in ascending key order, so a
// read needs one search of the file's index in memory, and one system call.
//
// # Format
//
// Numbers are little-endian, and their sizes in bytes are in parentheses. Every checksum is a CRC-32C.
//
//	file      "RFTVAL" version (2), record ..., index, index checksum (4)
//	record    header checksum (4), key size (2), value size (4), value checksum (4), row key, value
//	index     for each record: revision (8), tag (4), offset of the record's end (4)
//
// The header checksum covers the rest of the header and the row key. It and the index checksum start from a seed that
// depends on the file's number and on their offset. A record is therefore valid only in the place for which it was
// written, and never inside a user's value. The tag is the checksum of the row key.
//
// The version is 1. Any change to the format requires a new cluster version, and a new suffix for the file names.
//
// # Torn writes
//
// A file does not say where its records end. The caller stores that as an Extent, and syncs the records first. Damage
// within the extent is thus always corruption, and anything after the extent is ignored unless it is the matching
// index. The index only saves time: if a crash has prevented it, or it is damaged, it is rebuilt from the records.
package valuefile
