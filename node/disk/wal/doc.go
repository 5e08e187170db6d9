// Package wal stores the Raft log of one member on disk: hard state and entries, in the order in which they were
// written.
//
// Read write.go first, then replay.go for an undamaged log, corruption.go for the verdict on a write that fails its
// checksum, and open.go for the changes that follow from it. salvage.go reads what is left of a log that Open rejects.
//
// # Terms
//
//   - Write: the records that become durable together, with one write call and one fdatasync.
//   - Log start (raft.LogStart): the position before the first entry of the log, and the membership in force there.
//   - Lost entry: an entry whose content is damaged on this disk. Its index, term and checksum are still known.
//   - Unknown entry: an entry of which not even the term is known, so a peer's copy cannot be checked against it.
//   - Proven write: a write of which later data on the disk shows that it was durable.
//   - Torn write: a write that a crash interrupted before its sync, so that only parts of it are on the disk.
//   - Seal: a write that only proves the write before it. It is not synced.
//   - Salt: 56 secret random bits, not all zero, that every record of a log repeats (from Options.Salt).
//
// # Format (version 3, frozen; integers are little-endian)
//
// A log is a directory of segments. The file name of a segment is its number in 16 hex digits and ".log". Numbers start
// at 1 and have no gap; the oldest segments are removed when they are no longer needed. The file "spare", if present,
// is the preallocated next segment, and readers ignore it. A segment starts with a header. Writes follow, one after
// another. Every record starts at a multiple of 8. The rest of a segment is zeros: preallocated, or written ahead of
// the records so that a sync needs no commit of the file system's journal (zeros.go).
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
// The encodings of an entry and of a membership come from package raft (codec.go). Indexes are below 2^62.
//
// Before the first write goes to a new segment, the name, size and header of this segment are durable, and so is
// everything in the segments before it. Right after its head, this first write repeats the log start (as a cut) and the
// hard state in force. All earlier segments can therefore be removed as soon as their entries are not needed.
//
// # Recovery
//
// A head names write w as durable only after the fdatasync of w, so it proves all writes up to w. The header of a
// segment proves all writes before its first one. A next record proves all writes of its segment. When the log becomes
// idle, Seal writes a head without other records and without a sync. It proves the last write.
//
// A write that verifies but is not proven may exist only in the page cache, even after a failed sync. Open therefore
// writes it again and syncs it (rewriteUnproven).
//
// Open reads the writes in order. If write u fails verification and nothing after it proves u, then u is a torn write
// that was not acknowledged, or one that was never proven. The log is truncated there. The rest of the segment is
// overwritten with zeros and synced before the next write, so that old records cannot reappear.
//
// If u is proven, it is damaged. Open continues at the next head that verifies, the head of write v. This head holds
// the hard state and the last index before v, so that term and vote never go back behind a proven write. It also holds
// the summary of write v-1. Segments that are missing or unreadable count as writes that fail verification.
//
//   - If v = u+1, the summary covers all of u. The entries of u are lost. They stay lost until a later write replaces
//     them, a fill holds their content, or a cut or restart removes them from the log.
//   - If v > u+1, the entries before v are unknown, except for those in the summary, until a later write replaces them
//     or restarts the log. Open accepts unknown entries only at or before the newest known log start, or at or before
//     the position that the store holds durably (Options.Covered). In the second case it cuts the log at that position.
//
// Damaged bytes stay in place as long as the entries after them are needed, and so does the head that describes them.
// If that head belongs to a torn write at the end of the log, Open first starts a new segment, whose first write has
// the same number and the same summary, and then clears the torn write.
//
//	damaged                                                result of Open
//	a write that is not proven, and everything after it    truncated
//	entries, if the next head verifies                     lost: returned as placeholders, Read ends before them
//	a hard state, if any later head verifies               restored from that head
//	a fill                                                 its entries are lost again
//	a cut, if all entries after the older log start exist  the older log start is in force
//	a head, if the next head verifies                      the whole write counts as damaged
//	a segment header, if the first head verifies           nothing is missing
//	entries or a restart at or before the position of      the log is cut at the position of the store
//	the store, segments that hold nothing else
//	entries after that position, without a summary         damage
//	a restart after it, without a later log start          damage
//	a segment header and the first head, unless the        the write counts as damaged. Damage if no later head
//	segment was being created when power was lost          verifies
//	the last segment, missing or too short                 damage
//	an unreadable range at the end                         damage: it may have held acknowledged writes
//	the first write of a log, if nothing verifies after    damage, unless the log was being created
//	it
//	a head that contradicts the writes before it, or a     damage: an old or foreign copy replaced a part of the log
//	write number that is too low, or a segment with
//	another salt
//
// CorruptionError is returned with file and offset, and Open leaves the disk unchanged.
//
// When Open has to cut a damaged log at the position of the store, the log may not contain that position: it ends
// before it, or has another term there. This happens when the process stops after the store has switched to a snapshot
// and before the log has restarted at it. Open then restarts the log at the position of the store. If the entry at that
// position is unknown, the next entry has a higher term and the commit index is lower, Open cannot decide whether the
// remaining entries follow the state of the store. This is damage as well.
//
// Two kinds of damage are not detected, because they leave no trace: the loss of the last writes together with the head
// that proves them, and the loss of a new last segment together with the next record that names it.
//
// # The salt
//
// After a write that fails verification, Open searches all bytes for heads and next records, also the values of
// clients. A client can guess the segment and offset of its value, and so compute a checksum. If Open took its value
// for a head, the client would choose the term, the vote and the end of the log. But it cannot know the salt, and each
// imitation has the right one with a chance of 2^-56. The salt is compared as a whole, so that this bound does not
// depend on the CRC, which is linear and has only 32 bits.
//
// The caller keeps the salt outside the log, so that no damage to the log loses it, and so that the log of another
// member is rejected as a whole. The copy in a segment header identifies such a segment, and serves RecoverSalt.
//
// # An example of a repair
//
// A write that fails its checksum looks the same after a power loss and after damage on the disk. But only a torn write
// may be dropped: the leader may have counted the other one for a commit. The next head tells them apart.
//
//	write 2:  head                               entries 1 2
//	write 3:  head (2 is durable; summary 1 2)   entries 3 4
//	write 4:  head (3 is durable; summary 3 4)   entry 5
//
//	flipped bit  position of the store  Open returns
//	in entry 5   0                      1 2 3 4          nothing proves write 4, so it counts as torn
//	in entry 3   0                      1 2 (3) (4) 5    all entries of write 3 are lost
//	in entry 3   3                              (4) 5    the store has applied 3, so the log is cut there
//
// With lost entries the log still ends at 5, so the member votes as before. Package raft requests their content from a
// peer. Append compares it with the terms and checksums of the summary, and writes a fill at the end of the log. Write
// 3 is never rewritten: each later Open finds its entries lost, and then finds the fill.
//
// Invariants (Log.CheckInvariants):
//
//  1. Every index after the log start, up to the last one, has exactly one entry, which is stored or lost.
//  2. A lost entry keeps its position, until a fill replaces exactly that entry.
//  3. No entry is lost at or before Options.Covered. The member would wait for content that it does not need.
//  4. The segment of each entry exists. For a lost or filled entry, so does the segment with its summary: a fill alone
//     does not put an entry into the log.
//  5. A later entry never needs an older segment than an earlier entry. So the first entry decides which segments a
//     compaction may remove.
//
// # Memory
//
// A log may be many times larger than the memory of its member, so nothing in memory grows with the number of its
// commands. All readers go through a segment in small windows (segment.go). Open returns only the newest commands, also
// after a compaction or damage (replayed.go). The index has one item for about 100 KiB of the log (read.go).
//
// # Versions
//
// Open rejects a segment of another version if its header verifies as one of that version. A new version has a new last
// byte in the magic and keeps the checksum of the header at the same offset.
package wal
