// Package wal is the write-ahead log that stores one member's Raft log on disk: the hard state and the entries, in the
// order in which they were written. Unlike most write-ahead logs, it can tell a torn write from later corruption, and
// can often repair corrupted entries with a copy from a peer.
//
// Read write.go first, then replay.go for reading an undamaged log, corruption.go for what happens when a write fails
// its checksum, and open.go for the resulting repairs. salvage.go reads what is left of a log that Open rejects.
//
// # Terms
//
//   - Segment: one file of the log.
//   - Write: a group of records that become durable together, with one write call and one fdatasync. Writes are
//     numbered consecutively.
//   - Head: the first record of a write. It describes the state of the log before that write, and includes a summary of
//     the previous write.
//   - Summary: the index, term and checksum of each entry in a write.
//   - Proven write: a write for which later data on disk shows that it was durable.
//   - Torn write: a write that a crash interrupted before its sync, so that only parts of it are on disk.
//   - Seal: a write that consists of only a head, and whose only purpose is to prove the previous write. It is not
//     synced.
//   - Log start (raft.LogStart): the position before the log's first entry, and the membership at that position.
//   - Cut: a record that moves the log start forward, for a log compaction.
//   - Restart: a record that empties the log and sets a new log start, when a snapshot replaces the log.
//   - Lost entry: an entry whose content is damaged on this disk, but whose index, term and checksum are known from a
//     summary.
//   - Fill: a record that restores the content of lost entries, from a peer's copy.
//   - Unknown entry: an entry for which not even the term is known, so that a peer's copy cannot be verified.
//   - Salt: 56 secret random bits, not all zero, that appear in every record of a log (see Options.Salt).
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
// # Recovery
//
// A head lists write w as durable only after the fdatasync of w, so it proves all writes up to w. A segment header
// proves all writes in earlier segments. A next record proves all writes in its own segment. When the log becomes idle,
// Seal writes a head without other records and without a sync, in order to prove the last write.
//
// A write that passes verification but is not proven may exist only in the page cache, even after a failed sync. Open
// therefore writes it again and syncs it (rewriteUnproven).
//
// Open reads the writes in order. If write u fails verification and nothing after it proves u, then u is either a torn
// write that was not acknowledged, or a write that was never proven. The log is truncated there. The rest of the
// segment is overwritten with zeros and synced before the next write, so that old records cannot reappear.
//
// If u is proven, it is damaged. Open continues at the next head that passes verification, which belongs to some write
// v. That head holds the hard state and the last index before v, so the term and the vote never regress past a proven
// write. It also holds the summary of write v-1. Missing or unreadable segments count as writes that fail verification.
//
//   - If v = u+1, the summary covers all of u, and the entries of u are lost. They stay lost until a later write
//     replaces them, a fill restores their content, or a cut or restart removes them from the log.
//   - If v > u+1, the entries before v are unknown, except for those in the summary, until a later write replaces them
//     or restarts the log. Open accepts unknown entries only at or before the newest known log start, or at or before
//     the position that is durable in the store (Options.Covered). In the second case it cuts the log at that position.
//
// Damaged bytes stay in place as long as the entries after them are needed, and so does the head that describes them.
// If that head belongs to a torn write at the end of the log, Open first starts a new segment whose first write has the
// same number and the same summary, and only then clears the torn write.
//
// The result of Open depends on what is damaged:
//
//   - A write that is not proven, and everything after it: the log is truncated.
//   - Entries, if the next head is valid: they are lost. Open returns placeholders, and Read stops before them.
//   - A hard state, if any later head is valid: it is restored from that head.
//   - A fill: its entries are lost again.
//   - A cut, if all entries after the older log start still exist: the older log start applies.
//   - A head, if the next head is valid: the whole write counts as damaged.
//   - A segment header, if the segment's first head is valid: nothing is missing.
//   - A segment header and the first head, unless the segment was being created when power was lost: the first write
//     counts as damaged.
//   - Entries or a restart at or before the store's position, or segments that hold nothing else: the log is cut at the
//     store's position.
//
// Open fails in these cases:
//
//   - Entries after the store's position are damaged, and there is no summary for them.
//   - A restart after the store's position is damaged, and there is no later log start.
//   - A segment header and the first head are damaged as above, and no later head is valid.
//   - The last segment is missing or too short.
//   - A range at the end of the log is unreadable, because it may have held acknowledged writes.
//   - The log's first write is damaged and nothing after it is valid, unless the log was being created.
//   - A head contradicts the writes before it, a write number is too low, or a segment has a different salt. This means
//     that an old or foreign copy has replaced part of the log.
//
// When Open fails because of damage, it returns a CorruptionError with the file and offset, and leaves the disk
// unchanged.
//
// When Open has to cut a damaged log at the store's position, the log may not contain that position: the log may end
// earlier, or have a different term there. This happens if the process stops after the store has switched to a snapshot
// but before the log was restarted at that snapshot. Open then restarts the log at the store's position. If the entry
// at that position is unknown, the next entry has a higher term, and the commit index is lower, then Open cannot decide
// whether the remaining entries follow the store's state. That also counts as damage.
//
// Two kinds of damage are not detected, because they leave no trace: losing the last writes together with the head that
// proves them, and losing a new last segment together with the next record that refers to it.
//
// # The salt
//
// After a write that fails verification, Open searches all following bytes for heads and next records, including the
// bytes of client values. A client can guess the segment and offset of its value, and can therefore compute a valid
// checksum. If Open mistook that value for a head, the client could choose the term, the vote and the end of the log.
// However, the client cannot know the salt, so each forgery succeeds with a probability of only 2^-56. The salt is
// compared directly, so that this bound does not depend on the CRC, which is linear and has only 32 bits.
//
// The caller stores the salt outside the log, so that damage to the log cannot destroy it, and so that another member's
// log is rejected as a whole. The copy in each segment header identifies a foreign segment, and is used by RecoverSalt.
//
// # An example of a repair
//
// A write that fails its checksum looks the same after a power loss as after disk corruption. However, only a torn
// write may be dropped, because the leader may have counted a complete write toward a commit. The next head tells the
// two cases apart. In the results below, lost entries are in parentheses.
//
//	write 2:  head                               entries 1 2
//	write 3:  head (2 is durable; summary 1 2)   entries 3 4
//	write 4:  head (3 is durable; summary 3 4)   entry 5
//
//	flipped bit  the store's position   Open returns
//	in entry 5   0                      1 2 3 4          nothing proves write 4, so it counts as torn
//	in entry 3   0                      1 2 (3) (4) 5    all entries of write 3 are lost
//	in entry 3   3                              (4) 5    the store has applied 3, so the log is cut there
//
// With lost entries the log still ends at 5, so the member votes as before. Package raft requests the lost content from
// a peer. Append compares that content with the terms and checksums from the summary, and writes a fill at the end of
// the log. Write 3 is never rewritten. Each later Open first finds its entries lost, and then finds the fill.
//
// Invariants (see Log.CheckInvariants):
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
// compaction or damage (replayed.go). The index has one item for about 100 KiB of log (read.go).
//
// # Versions
//
// Open rejects a segment with a different format version, provided that its header is valid for that version. A new
// version must change the last byte of the magic, and keep the header's checksum at the same offset.
package wal
