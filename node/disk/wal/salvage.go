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

// Remains is the readable part of a log that may be damaged. It serves to export data. A member must not run on it,
// because it may lack votes and entries that the member has acknowledged.
type Remains struct {
	// Restored describes the log. Its entries are in order, but have gaps where writes are unreadable, and committed
	// commands are left out or lack their payload. After returns the complete entries.
	Restored raft.Restored
	// LastIndex is the index at which the log ends, whether that entry is readable or not. It is 0 if the log has no
	// entries for the store, or if EndUnknown is set.
	LastIndex raft.Index
	// EndUnknown is set if damage hides the end of the log, so that any number of entries may be missing there.
	EndUnknown bool
	// TornBytes is Stats.TornBytes. A crash leaves such bytes, but so does damage to the last writes.
	TornBytes int64

	log  *Log // only holds the open files
	runs []run
}

// fragment is a range of known entries that is followed by unreadable writes.
type fragment struct {
	entries []raft.Entry
	runs    []run
	commit  raft.Index // as recorded before the unreadable writes
}

// Salvage reads the entries that follow the position of a store, before and after any damage. It changes nothing on
// disk. salt is Options.Salt. The error matches ErrMissing if there is no log. The caller must close the result.
func Salvage(fsys vfs.FS, dir string, salt uint64, store raft.Position) (*Remains, error) {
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
	if r.readErr != nil || (err != nil && !errors.Is(err, ErrCorrupt)) {
		return nil, errors.Join(cmp.Or(r.readErr, err), l.Close())
	}

	remains := &Remains{
		Restored:   raft.Restored{LogStart: r.start, Hard: r.hard, Entries: r.known.all()},
		LastIndex:  r.lastIndex,
		EndUnknown: err != nil,
		log:        l,
		runs:       r.index.runs,
	}
	for _, f := range slices.Backward(r.fragments) {
		remains.prepend(f)
	}
	remains.dropUnlessContinues(store)
	if remains.EndUnknown {
		remains.LastIndex = 0
	} else {
		remains.TornBytes = r.seg.endFrom(r.offset) - r.offset
	}
	return remains, nil
}

// newReader returns a Log that only holds the open files of a replay. It cannot be written.
func newReader(fsys vfs.FS, dir string, salt uint64) *Log {
	l := &Log{
		opts:      Options{Salt: fitSalt(salt)},
		directory: directory{fs: fsys, dir: dir},
	}
	l.mu.segments = map[uint64]vfs.File{}
	return l
}

// prepend adds those entries of a fragment that the unreadable writes cannot have replaced.
//
// A valid checksum is not enough, because a new leader may have overwritten an uncommitted entry. The export would then
// contain a write that never happened. An entry is safe if it was committed, or if the log continues in the same term,
// because a leader never overwrites its own entries. With a commit index of 4 (5@2 is index 5, term 2):
//
//	4@2 5@2 ? ? 8@2    keeps 4 and 5
//	4@2 5@2 ? ? 8@3    keeps only 4, because the leader of term 3 may have replaced 5
func (r *Remains) prepend(f fragment) {
	next := raft.Position{Index: r.LastIndex + 1, Term: r.Restored.Hard.Term}
	if later := r.Restored.Entries; len(later) > 0 {
		next = later[0].Position()
	}

	for i, e := range slices.Backward(f.entries) {
		safe := e.Index <= f.commit || e.Term == next.Term
		if !safe || e.Index >= next.Index {
			continue
		}

		runs := slices.DeleteFunc(f.runs, func(x run) bool { return x.first > e.Index })
		runs[len(runs)-1].last = e.Index
		r.runs = slices.Concat(runs, r.runs)
		r.Restored.Entries = slices.Concat(f.entries[:i+1], r.Restored.Entries)
		return
	}
}

// dropUnlessContinues drops all entries unless they are known to follow the state of the store. A snapshot may have
// overruled them: see repairAtStore for the cases.
func (r *Remains) dropUnlessContinues(store raft.Position) {
	entries := r.Restored.Entries
	i := slices.IndexFunc(entries, func(e raft.Entry) bool { return e.Index >= store.Index })
	if i < 0 || store.Index <= r.Restored.LogStart.Position.Index || entries[i].Term == store.Term {
		return
	}

	overruled := entries[i].Index == store.Index || entries[i].Term < store.Term
	if !overruled && r.Restored.Hard.Commit >= store.Index {
		return
	}

	r.Restored.Entries = nil
	r.runs = nil
	if overruled && entries[len(entries)-1].Index == r.LastIndex {
		r.LastIndex = 0 // the cluster has dropped these entries too, so they are no loss
	}
}

// After returns the readable entries after an index, in order and with their payload. It ends after an error.
func (r *Remains) After(index raft.Index) iter.Seq2[raft.Entry, error] {
	return func(yield func(raft.Entry, error) bool) {
		for _, run := range r.runs {
			if run.last <= index || run.lost != nil {
				continue
			}

			entries, err := r.log.readRun(run)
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

// Close closes the files of the log.
func (r *Remains) Close() error { return r.log.Close() }
