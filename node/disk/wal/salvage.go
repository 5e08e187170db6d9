package wal

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"slices"

	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/raft"
)

// SalvageReader reads whatever is still readable in a possibly damaged log, in order to export its data. A member must
// not run on such a log, because it may lack votes and entries that the member has acknowledged.
//
// An entry can be readable and still be wrong, because it was never committed and a later leader has replaced it. The
// export would then contain a write that never happened. Salvage therefore drops two kinds of entry: those that an
// unreadable write may have replaced (prepend), and those that the store's snapshot may have replaced
// (dropUnlessContinues).
type SalvageReader struct {
	// Restored describes the log. Its entries are in order, but have gaps where the log is unreadable. Committed
	// commands are omitted or lack their payload, so use After to get the complete entries.
	Restored raft.Restored
	// LastIndex is the log's last index, whether or not that entry is readable. It is 0 if the log has no entries that
	// apply to the store, or if EndUnknown is set.
	LastIndex raft.Index
	// EndUnknown is set if damage hides the end of the log, so that any number of entries may be missing there.
	EndUnknown bool
	// TornBytes is the number of bytes after the last valid write. Such bytes are normal after a crash, but can also
	// result from damage to the last writes.
	TornBytes int64

	log *Log // used only to hold the open files
	// runs tells where the entries are on disk. Each run locates a range of consecutive entries.
	runs []run
}

// fragment is a range of readable entries that is followed by an unreadable part of the log. For example, the log "3 4
// ? 6 7 ? 9" has the fragments "3 4" and "6 7". Entry 9 belongs to the readable end of the log.
type fragment struct {
	entries []raft.Entry
	runs    []run
	commit  raft.Index // the commit index that was recorded before the unreadable part
}

// Salvage returns a reader for the log entries that a store still has to apply, both before and after any damage. store
// is the position of the last entry that the store has applied, and salt is the log's Options.Salt. Salvage does not
// modify the log. The error matches ErrMissing if there is no log. The caller must close the reader.
func Salvage(fsys vfs.FS, dir string, salt uint64, store raft.Position) (*SalvageReader, error) {
	numbers, err := listSegments(fsys, dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if len(numbers) == 0 {
		return nil, fmt.Errorf("log %s: %w", dir, ErrMissing)
	}

	l := newReader(fsys, dir, salt)
	r := &replay{l: l, numbers: numbers, salvaging: true}
	err = r.run()
	// ErrCorrupt only means that the replay could not find the end of the log, and what it has read is still usable. An
	// I/O error that is not caused by damage (readErr), or any other error, fails the salvage.
	if r.readErr != nil || (err != nil && !errors.Is(err, ErrCorrupt)) {
		return nil, errors.Join(cmp.Or(r.readErr, err), l.Close())
	}

	// Start with the readable end of the log, and then add the fragments in front of it, newest first.
	reader := &SalvageReader{
		Restored:   raft.Restored{LogStart: r.start, Hard: r.hard, Entries: r.known.all()},
		LastIndex:  r.lastIndex,
		EndUnknown: err != nil,
		log:        l,
		runs:       r.index.runs,
	}
	for _, f := range slices.Backward(r.fragments) {
		reader.prepend(f)
	}
	reader.dropUnlessContinues(store)
	if reader.EndUnknown {
		reader.LastIndex = 0
	} else {
		reader.TornBytes = r.seg.endFrom(r.offset) - r.offset
	}
	return reader, nil
}

// newReader returns a Log that only holds the open files for a replay. It cannot be written to.
func newReader(fsys vfs.FS, dir string, salt uint64) *Log {
	l := &Log{
		opts:      Options{Salt: fitSalt(salt)},
		directory: directory{fs: fsys, dir: dir},
	}
	l.mu.segments = map[uint64]vfs.File{}
	return l
}

// prepend adds those entries of a fragment that the unreadable writes after it cannot have replaced.
//
// An entry is safe if it was committed, or if the log continues in the same term, because a leader never overwrites its
// own entries. For example, with a commit index of 4, where 5@2 means index 5 in term 2:
//
//	4@2 5@2 ? ? 8@2    keeps 4 and 5
//	4@2 5@2 ? ? 8@3    keeps only 4, because the leader of term 3 may have replaced 5
func (r *SalvageReader) prepend(f fragment) {
	// next is the first entry after the unreadable part. If there is none, it is the position after the end of the log.
	next := raft.Position{Index: r.LastIndex + 1, Term: r.Restored.Hard.Term}
	if later := r.Restored.Entries; len(later) > 0 {
		next = later[0].Position()
	}

	// Find the fragment's last entry that is safe and precedes next. Keep that entry and all entries before it.
	for i, e := range slices.Backward(f.entries) {
		safe := e.Index <= f.commit || e.Term == next.Term
		if !safe || e.Index >= next.Index {
			continue
		}

		// Cut the fragment's locations off after e too.
		runs := slices.DeleteFunc(f.runs, func(x run) bool { return x.first > e.Index })
		runs[len(runs)-1].last = e.Index
		r.runs = slices.Concat(runs, r.runs)
		r.Restored.Entries = slices.Concat(f.entries[:i+1], r.Restored.Entries)
		return
	}
}

// dropUnlessContinues drops all entries unless they are known to follow the store's state. The store may have installed
// a snapshot from a leader whose log differs, and the member may have stopped before it reset its own log.
//
// The decision depends on the first readable entry at or after the store's index. For a store at 5@2:
//
//	5@2 or 6@2          kept: the entry has the store's term
//	5@1, 5@3 or 6@1     dropped: the entry contradicts the snapshot, which has "overruled" it
//	6@3                 kept only if the log has committed index 5, because only 5@2 can be committed there
func (r *SalvageReader) dropUnlessContinues(store raft.Position) {
	entries := r.Restored.Entries
	i := slices.IndexFunc(entries, func(e raft.Entry) bool { return e.Index >= store.Index })
	if i < 0 {
		return // the store is ahead of all entries, so none of them will be applied
	}
	if store.Index <= r.Restored.LogStart.Position.Index {
		return // the store is not ahead of the log's start, so no snapshot has overtaken this log
	}
	first := entries[i].Position()
	if first.Term == store.Term {
		return
	}

	overruled := first.Index == store.Index || first.Term < store.Term
	if !overruled && r.Restored.Hard.Commit >= store.Index {
		return
	}

	r.Restored.Entries = nil
	r.runs = nil

	// LastIndex tells the caller how many entries are lost. Overruled entries are no loss, because the cluster has
	// dropped them too. That holds for the whole log only if its last entry is among them.
	endIsReadable := entries[len(entries)-1].Index == r.LastIndex
	if overruled && endIsReadable {
		r.LastIndex = 0
	}
}

// After yields the readable entries after index, in order and with their payload. It stops after an error.
func (r *SalvageReader) After(index raft.Index) iter.Seq2[raft.Entry, error] {
	return func(yield func(raft.Entry, error) bool) {
		for _, run := range r.runs {
			if run.last <= index || run.lost != nil { // a lost entry has a known index and term, but no content
				continue
			}

			entries, err := r.log.readRun(run, r.log.mu.segments[run.segment])
			if err != nil {
				yield(raft.Entry{}, err)
				return
			}
			for _, e := range entries {
				if e.Index > index && !yield(e, nil) {
					return
				}
			}
		}
	}
}

// Close closes the log's files.
func (r *SalvageReader) Close() error { return r.log.Close() }
