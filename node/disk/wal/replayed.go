package wal

import (
	"bytes"
	"cmp"
	"slices"

	"raftsman.dev/node/raft"
)

// replayedEntries holds the entries that were read at startup, in the form that raft.Restored.Entries needs.
//
// A log can be much larger than the member's memory, both in bytes and in the number of entries. Therefore only the
// newest entries are kept in full, in recent. The older entries are committed, so no later write replaces them, and
// Read can find them on disk. The slice older lists only those that startup needs: the first and last entry of each
// term, entries that are not commands (such as memberships), and lost entries (those whose content is damaged). For
// example, where 5@1 means index 5 in term 1:
//
//	log       1@1 2@1 3@1 4@1 (5@1) 6@1 7@1 8@2 9@2 10@2 11@2 12@2      (5@1) is lost
//	older     1@1             (5@1)     7@1 8@2     10@2
//	recent                                               11@2 12@2
//
// Invariant: the first and the last known entry are always listed. An omitted entry is a command, and has the same term
// as the listed entry before it.
type replayedEntries struct {
	older       []raft.Entry // with gaps; commands have no payload
	recent      []raft.Entry // without gaps
	recentBytes int          // the total payload of recent
}

// first returns the first known entry, or nil if there is none.
func (k *replayedEntries) first() *raft.Entry {
	switch {
	case len(k.older) > 0:
		return &k.older[0]
	case len(k.recent) > 0:
		return &k.recent[0]
	}
	return nil
}

// atOrBefore returns the last listed entry at or before index, or nil if there is none.
func (k *replayedEntries) atOrBefore(index raft.Index) *raft.Entry {
	if n := countUpTo(k.recent, index); n > 0 {
		return &k.recent[n-1]
	}
	if n := countUpTo(k.older, index); n > 0 {
		return &k.older[n-1]
	}
	return nil
}

// at returns the entry at index, or nil if it is not listed.
func (k *replayedEntries) at(index raft.Index) *raft.Entry {
	if e := k.atOrBefore(index); e != nil && e.Index == index {
		return e
	}
	return nil
}

// countUpTo returns the number of entries at or before index.
func countUpTo(entries []raft.Entry, index raft.Index) int {
	n, _ := slices.BinarySearchFunc(entries, index+1, func(e raft.Entry, i raft.Index) int {
		return cmp.Compare(e.Index, i)
	})
	return n
}

// all returns the listed entries in order.
func (k *replayedEntries) all() []raft.Entry { return slices.Concat(k.older, k.recent) }

// onDisk returns the index up to which the payloads of commands are not in memory, or 0 if all are.
func (k *replayedEntries) onDisk() raft.Index {
	switch {
	case len(k.older) == 0:
		return 0
	case len(k.recent) == 0:
		return k.older[len(k.older)-1].Index
	}
	return k.recent[0].Index - 1
}

// add adds consecutive entries, replacing all entries from their first index on.
func (k *replayedEntries) add(entries []raft.Entry) {
	before := entries[0].Index - 1
	kept := countUpTo(k.recent, before)

	k.older = k.older[:countUpTo(k.older, before)]
	k.recentBytes += raft.PayloadBytes(entries) - raft.PayloadBytes(k.recent[kept:])
	k.recent = slices.Replace(k.recent, kept, len(k.recent), entries...)
}

// fill restores the content of a lost entry from e. It returns false if that entry is not lost.
func (k *replayedEntries) fill(e raft.Entry) bool {
	lost := k.at(e.Index)
	switch {
	case lost == nil || !lost.Lost():
		return false
	case e.Index <= k.onDisk():
		*lost = withoutCommand(e)
	default:
		*lost = e
		k.recentBytes += len(e.Payload)
	}
	return true
}

// shrink moves committed entries from recent to older, until the payload of recent is at most keepBytes.
func (k *replayedEntries) shrink(commit raft.Index, keepBytes int) {
	for k.recentBytes > keepBytes && k.recent[0].Index <= commit {
		e := k.recent[0]
		k.recent[0] = raft.Entry{} // otherwise the backing array would keep the payload in memory
		k.recent = k.recent[1:]
		k.recentBytes -= len(e.Payload)

		// The last of the older entries was listed because it was the last. Now that e follows it, omit it if it is a
		// command in the middle of a term.
		n := len(k.older)
		if n >= 2 && k.older[n-1].Kind == raft.EntryCommand && k.older[n-2].Term == e.Term {
			k.older = k.older[:n-1]
		}
		k.older = append(k.older, withoutCommand(e))
	}
}

// withoutCommand returns e without its payload if e is a command. Any other payload is copied, because it would
// otherwise keep its whole record in memory.
func withoutCommand(e raft.Entry) raft.Entry {
	if e.Kind == raft.EntryCommand {
		e.Payload = nil
	}
	e.Payload = bytes.Clone(e.Payload)
	return e
}
