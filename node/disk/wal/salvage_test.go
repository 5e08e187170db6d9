package wal

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"raftsman.dev/node/disk/vfs/vfstest"
	"raftsman.dev/node/raft"
)

// Salvage reads whatever is left of a damaged log, for a store at a given position. It must not return an entry that an
// unreadable write may have replaced, or that may not follow the store's state.
//
// The first record of each write holds the log's last index and hard state before that write, and a summary of the
// previous write's entries. A single unreadable write can therefore be identified from the following write. Two
// unreadable writes in a row leave a "gap", whose content is unknown. damagedWrites ends each log with one more, empty
// write.
//
// Each case lists the log's writes. INDEX@TERM appends that entry, and "-" is a write without an entry. The suffixes
// are:
//
//	c  the write also commits its entry
//	x  the write is overwritten with zeros
//	t  the file is truncated before the write
//
// want lists the salvaged entries, followed by "of" and the log's last index. "of 0 or more" means that the end is
// unknown.
func TestSalvage(t *testing.T) {
	for _, c := range []struct {
		name   string
		writes string
		store  raft.Position
		want   string
	}{
		{name: "intact", writes: "1@1 2@1", want: "1@1 2@1 of 2"},
		{name: "one write", writes: "1@1 2@1x 3@1", want: "1@1 3@1 of 3"},
		// Entries before a gap are kept if the log continues in the same term, because a leader never replaces its own
		// entries.
		{name: "same term", writes: "1@1 2@1 3@1x 4@1x 5@1", want: "1@1 2@1 5@1 of 5"},
		{name: "two gaps", writes: "1@1 2@1x 3@1x 4@1 5@1x 6@1x 7@1", want: "1@1 4@1 7@1 of 7"},
		// If the term changes, only the committed entries before the gap are kept.
		{name: "replaced in the gap", writes: "1@1c 2@1 2@2x 3@2x 4@2c", want: "1@1 4@2 of 4"},
		{name: "replaced after the gap", writes: "1@1c 2@1 3@1x 4@1x 2@2", want: "1@1 2@2 of 2"},
		{name: "gap at the end", writes: "1@1 2@1x -x", want: "1@1 of 2"},
		{name: "replaced in a gap at the end", writes: "1@1c 2@1 2@2cx -x", want: "1@1 of 2"},
		{name: "truncated", writes: "1@1 2@1 3@1t 4@1", want: "1@1 2@1 of 0 or more"},
		// In the remaining cases the store is not empty. The entries after it are kept if they continue in its term, or
		// if the log has committed its index.
		{"store in the gap", "1@1 2@1x 3@1x 4@1", raft.Position{Index: 2, Term: 1}, "4@1 of 4"},
		{"committed after the store", "1@1 2@1x 3@2x 4@2c", raft.Position{Index: 2, Term: 1}, "4@2 of 4"},
		// The store has installed a snapshot from term 2 that contradicts the log, or that may contradict it.
		{"overruled by a snapshot", "1@1 2@1 3@1", raft.Position{Index: 2, Term: 2}, "of 0"},
		{"possibly overruled", "1@1 2@3x 3@3x 4@3", raft.Position{Index: 2, Term: 2}, "of 4"},
	} {
		t.Run(c.name, func(t *testing.T) {
			reader, err := Salvage(damagedWrites(t, c.writes), "log", testSalt, c.store)
			must(t, err)
			defer reader.Close()

			var got strings.Builder
			for e, err := range reader.After(c.store.Index) {
				must(t, err)
				fmt.Fprintf(&got, "%d@%d ", e.Index, e.Term)
			}
			fmt.Fprintf(&got, "of %d", reader.LastIndex)
			if reader.EndUnknown {
				got.WriteString(" or more")
			}

			if got.String() != c.want {
				t.Errorf("got %q, want %q", &got, c.want)
			}
		})
	}
}

// damagedWrites returns a disk with a log in the notation of TestSalvage.
func damagedWrites(t *testing.T, writes string) *vfstest.Mem {
	disk := vfstest.NewMem()
	l, _, err := Open(disk, "log", Options{SegmentBytes: 4096, Create: true, Salt: testSalt})
	must(t, err)

	var hard raft.HardState
	size := l.size
	for write := range strings.FieldsSeq(writes) {
		batch := raft.Batch{Hard: &hard}
		var index, term int
		if _, err := fmt.Sscanf(write, "%d@%d", &index, &term); err == nil {
			batch.Entries = []raft.Entry{entry(index, term, "value")}
			hard.Term = raft.Term(term)
		}
		if strings.Contains(write, "c") {
			hard.Commit = raft.Index(index)
		}

		from := l.offset
		must(t, l.Append([]raft.Batch{batch}))
		if strings.Contains(write, "x") {
			_, err := l.file.WriteAt(make([]byte, l.offset-from), from)
			must(t, err)
		}
		if strings.Contains(write, "t") {
			size = from
		}
	}

	must(t, l.Seal(), l.file.Truncate(size), l.Close())
	return disk
}

// The test damages every record in every way. Salvage must always succeed and return entries in order. If it finds the
// end of the log, the entries must match the undamaged log.
func TestSalvageAfterAnyDamage(t *testing.T) {
	r := recordLog(t, 1, 50)
	final := r.states[r.writes[len(r.writes)-1].head.number]
	sums := map[raft.Position]uint32{}
	for _, e := range final.entries {
		sums[e.Position()] = e.Sum
	}

	compared := 0
	for at, part := range r.parts() {
		for name, corrupt := range corruptions() {
			x := &corruptedLog{recording: r, files: r.files.clone()}
			corrupt(x, part, rand.New(rand.NewPCG(1, uint64(at))))
			if len(x.files) == 0 {
				continue
			}

			reader, err := Salvage(x.disk(t), "log", testSalt, raft.Position{})
			must(t, err)
			foundEnd := reader.LastIndex == final.last().Index && reader.Restored.Hard == final.hard

			previous := final.start.Position.Index
			for e, err := range reader.After(previous) {
				must(t, err)
				if e.Index <= previous {
					t.Fatalf("%s at %v: got entry %v, want an index above %d", name, part, e.Position(), previous)
				}
				if want := sums[e.Position()]; foundEnd && e.Sum != want {
					t.Fatalf("%s at %v: checksum of entry %v = %x, want %x", name, part, e.Position(), e.Sum, want)
				}
				previous = e.Index
				if foundEnd {
					compared++
				}
			}
			must(t, reader.Close())
		}
	}

	if compared == 0 {
		t.Error("Salvage never found the end of the log, so no entry was compared")
	}
}
