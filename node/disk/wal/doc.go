// Package wal is the write-ahead log that stores one member's Raft log on disk: the hard state and the entries, in the
// order in which they were written. Unlike most write-ahead logs, it can tell a torn write from later corruption, and
// can often repair corrupted entries with a copy from a peer.
//
// # Overview
//
// The log is a sequence of writes, stored in files called segments. A "write" is a group of records that become durable
// together, with one write call and one fdatasync. Writes are numbered consecutively.
//
// Suppose that a write fails its checksum at startup. It may be torn, which means that a crash interrupted it before
// its sync. A torn write was never acknowledged, and can be dropped. Or it may have been durable and been damaged
// since. A damaged write must not be dropped, because the leader may have counted it toward a commit.
//
// To tell the two cases apart, every write starts with a header record, called its "head". The head states which
// earlier write was already durable. It also holds a "summary" of the previous write: the index, term and checksum of
// each entry.
//
//	write 2:  head                               entries 1 2
//	write 3:  head (2 is durable; summary 1 2)   entries 3 4
//	write 4:  head (3 is durable; summary 3 4)   entry 5
//
// A write is "proven" if later data on disk shows that it was durable. Here, writes 2 and 3 are proven, and write 4 is
// not. If a bit flips in entry 5, write 4 therefore counts as torn, and Open returns the entries 1 to 4.
//
// If a bit flips in entry 3 instead, write 3 counts as damaged, and its entries 3 and 4 are "lost": their content is
// gone, but the summary in write 4 still gives their index, term and checksum. Open returns the entries 1 to 5, with
// placeholders for 3 and 4, so the member votes as before. Package raft then requests the lost content from a peer.
// Append checks that content against the summary, and writes it at the end of the log, in a record called a "fill".
// Write 3 is never rewritten. Each later Open first finds its entries lost, and then finds the fill.
//
// Damage does not matter in entries that the store (the key-value state machine) no longer needs. The "store's
// position" is the last entry that is durable in the store (Options.Covered). If it is 3 in the example, Open compacts
// the log up to entry 3, and only entry 4 is lost.
//
// Read write.go first, then replay.go for reading an undamaged log, corruption.go for what happens when a write fails
// its checksum, and open.go for the resulting repairs. salvage.go reads what is left of a log that Open rejects.
//
// # Other records
//
// The "log start" (raft.LogStart) is the position before the log's first entry, together with the membership at that
// position. Two kinds of record change it:
//
//   - A "cut" record moves the log start forward, for a log compaction.
//   - A "restart" record empties the log and sets a new log start, when a snapshot replaces the log.
//
// Two more records exist only as evidence for recovery:
//
//   - A "seal" is a write that consists of only a head. Log.Seal writes it when the log becomes idle, so that the last
//     real write is proven too. A seal is not synced, and the log accepts further writes after it.
//   - A "next-segment" record ("next record" in the code) ends a segment, and shows that another segment follows.
//
// # Recovery
//
// Open reads the writes in order, and verifies their checksums. Three things prove a write:
//
//   - A head that lists this write, or a later write, as durable. A head does so only after the fdatasync has returned.
//   - The header of a later segment.
//   - The next-segment record at the end of the write's own segment.
//
// A valid write that is not proven may exist only in the page cache, even after a failed sync. Open therefore writes it
// again and syncs it (rewriteUnproven).
//
// An invalid write that is not proven counts as torn, and Open truncates the log there. The rest of the segment is
// overwritten with zeros and synced before the next write, so that old records cannot reappear.
//
// An invalid write that is proven is damaged. Missing or unreadable segments count as invalid writes too. Open skips
// ahead to the next valid head. That head holds the hard state and the last index as of all earlier writes, so the term
// and the vote never regress past a proven write. However, its summary covers only one write. Suppose that write 7 is
// damaged:
//
//   - If the next valid head is that of write 8, its summary covers all of write 7, whose entries are lost. They stay
//     lost until a later write replaces them, a fill restores their content, or a cut or restart removes them from the
//     log.
//   - If the next valid head is that of write 9, its summary covers only write 8. Write 7 may have replaced any earlier
//     entry, so all entries before those in the summary are "unknown". Not even their terms are known, so a peer's copy
//     could not be verified. They stay unknown until a later write replaces them or restarts the log.
//
// Open tolerates unknown entries only if the member does not need them, that is, if they are at or before the newest
// known log start or the store's position. In the second case, Open cuts the log at the store's position.
//
// Damaged bytes stay on disk as long as the entries after them are needed, and so does the head with their summary.
// That head may itself belong to a torn write at the end of the log. Clearing the torn write would then destroy the
// summary, so Open first starts a new segment, whose first write has the same number and the same summary.
//
// # Results of Open by kind of damage
//
// Open recovers from damage to these parts of a proven write:
//
//   - Entries, if the next head is valid. Open returns placeholders for the lost entries, and Read stops before them.
//   - A hard state, if any later head is valid. The hard state is restored from that head.
//   - A fill. Its entries are lost again.
//   - A cut, if all entries after the previous log start still exist. The previous log start applies.
//   - A head, if the next head is valid. The whole write counts as damaged.
//   - Entries or a restart at or before the store's position, or whole segments that hold nothing else. The log is cut
//     at the store's position.
//
// A damaged segment header does no harm if the segment's first head is valid. If both are invalid, the segment's first
// write counts as damaged, unless power was lost while the segment was being created.
//
// Open fails with a CorruptionError, which gives the file and offset, and leaves the disk unchanged in these cases:
//
//   - Entries after the store's position are damaged, and there is no summary for them.
//   - A restart after the store's position is damaged, and there is no later log start.
//   - A segment's header and its first head are both damaged, and no later head is valid.
//   - The last segment is missing or too short.
//   - A range at the end of the log is unreadable. It may have held acknowledged writes.
//   - The log's first write is damaged and nothing after it is valid, unless the log was being created.
//   - A head contradicts the writes before it, a write number is too low, or a segment has a different salt (see
//     below). This means that an old or foreign copy has replaced part of the log.
//
// Cutting a damaged log at the store's position has a special case. If the process stopped after the store had switched
// to a snapshot, but before the log was restarted at that snapshot, the log may end before the store's position, or
// have a different term there. Open then restarts the log at the store's position.
//
// Sometimes Open cannot tell whether this has happened, and fails. Suppose that the store is at index 10 in term 2,
// that the log's entry 10 is unknown, and that entry 11 has term 3. If the log's commit index is below 10, nothing
// shows whether entry 11 follows the store's entry 10.
//
// Two kinds of damage are not detected, because they leave no trace: losing the last writes together with the head that
// proves them, and losing a new last segment together with the next-segment record that refers to it.
//
// # The salt
//
// After an invalid write, Open searches all following bytes for heads and next-segment records, including the bytes of
// client values. A client can guess the segment and offset of its value, and can therefore compute a valid checksum. If
// Open mistook that value for a head, the client could choose the term, the vote and the end of the log.
//
// Every record therefore contains the log's salt: 56 secret random bits, not all zero (Options.Salt). A client cannot
// know the salt, so each forgery succeeds with a probability of only 2^-56. The salt is compared directly, so that this
// bound does not depend on the CRC, which is linear and has only 32 bits.
//
// The caller stores the salt outside the log, so that damage to the log cannot destroy it, and so that another member's
// log is rejected as a whole. The copy in each segment header identifies a foreign segment, and is used by RecoverSalt.
//
// # Invariants
//
// Log.CheckInvariants verifies these rules:
//
//  1. Every index after the log start, up to the last index, has exactly one entry, which is either stored or lost.
//  2. A lost entry keeps its position until a fill replaces exactly that entry.
//  3. No entry is lost at or before Options.Covered. Otherwise the member would wait for content that it does not need.
//  4. The segment of each entry exists. For a lost or filled entry, the segment with its summary exists too, because a
//     fill alone does not put an entry into the log.
//  5. A later entry never needs an older segment than an earlier entry does. The first entry therefore determines which
//     segments a compaction may remove.
//
// # Memory
//
// A log may be many times larger than its member's memory, so no in-memory structure grows with the number of commands.
// All readers go through a segment in small windows (segment.go). Open returns only the newest commands, even after a
// compaction or damage (replayed.go). The in-memory index that locates entries on disk has one item for about 100 KiB
// of log (read.go).
//
// # Format (version 3, frozen; integers are little-endian)
//
// A log is a directory of segments. A segment's file name is its number in 16 hex digits, followed by ".log". The
// numbers start at 1 and have no gaps, and the oldest segments are removed when they are no longer needed. The file
// "spare", if present, is the preallocated next segment, and readers ignore it. A segment starts with a header, which
// is followed by writes. Every record starts at a multiple of 8 bytes. The rest of the segment is zeros, which are
// either preallocated, or written ahead of the records so that a sync does not have to commit the file system's journal
// (zeros.go).
//
//	segment header (48 bytes)
//	offset size
//	0      8    magic "RAFTWAL\x03": the last byte is the version
//	8      8    segment number
//	16     8    number of the first write in this segment
//	24     8    size of the file in bytes
//	32     8    salt
//	40     4    CRC-32C of the first 40 bytes
//	44     4    zero
//
//	record (a write is a head record and the records that belong to it)
//	0      4    n, the length of the body
//	4      4    CRC-32C of the segment number (8), the offset of this record in the segment (8), the first 4 bytes of
//	            the record, and its bytes from offset 8 to the end of the body. A record that was moved, or that is
//	            left over from earlier use, fails this checksum
//	8      1    kind: 1 head, 2 hard state, 3 entries, 4 restart, 5 cut, 6 fill, 7 next
//	9      7    salt. A record with another salt than its log fails verification
//	16     n    body, then zeros up to a multiple of 8
//
//	head (56 bytes and the summary)
//	0      8    write number; the first write of a log is 1
//	8      8    size of the whole write in bytes, with all its records and their padding
//	16     8    the newest write that was known to be durable when this one was made, 0 for none
//	24     24   the hard state after all writes before this one
//	48     8    the index of the last entry after all writes before this one
//	56     20m  summary of the write before this one, one item for each entry, restart and fill, in order: index (8),
//	            term (8), checksum (4). The two highest bits of the index are the kind of the item: 0 entry, 1 restart
//	            (the position of the new log start, checksum 0), 2 fill
//
//	hard state term (8), vote (8), commit (8)
//	entries    entries without a gap. They replace all entries of the log from the first of these on
//	restart    a log start: the log is empty after this position. This record is written when a snapshot
//	           replaces the log
//	cut        a log start: entries at or before it are no longer needed
//	fill       the content of lost entries, in ascending order of index. Index, term and checksum must match
//	           the lost entry
//	next       the number of the next segment (8). This record is not part of a write. It follows the last write of a
//	           segment. It is written when the next segment is durable, and is not synced by itself
//	log start  index (8), term (8), index of the entry that holds the membership (8), membership
//
// Package raft defines the encodings of an entry and of a membership (codec.go). Indexes are below 2^62.
//
// Before the first write goes to a new segment, the segment's name, size and header are durable, and so is everything
// in the earlier segments. Right after its head, that first write repeats the current log start (as a cut) and the
// current hard state. All earlier segments can therefore be removed as soon as their entries are no longer needed.
//
// # Versions
//
// Open rejects a segment with a different format version, provided that its header is valid for that version. A new
// version must change the last byte of the magic, and keep the header's checksum at the same offset.
package wal
