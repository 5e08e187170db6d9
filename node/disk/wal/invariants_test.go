package wal

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"raftsman.dev/node/disk/vfs/vfstest"
	"raftsman.dev/node/raft"
)

// openDocumented writes the example log from the package documentation: three writes, with the entries 1 and 2, 3 and
// 4, and 5. The payloads are "one" to "five". It then flips a bit in the given payload, and reopens the log. covered is
// the position up to which the store has the data.
func openDocumented(t *testing.T, damaged string, covered raft.LogStart) (*Log, raft.Restored) {
	t.Helper()
	disk := vfstest.NewMem()
	l, _, err := Open(disk, "log", Options{SegmentBytes: 4096, Create: true, Salt: testSalt})
	must(t, err)
	for _, entries := range [][]raft.Entry{
		{entry(1, 1, "one"), entry(2, 1, "two")},
		{entry(3, 1, "three"), entry(4, 1, "four")},
		{entry(5, 1, "five")},
	} {
		must(t, l.Append([]raft.Batch{{Entries: entries}}))
	}
	must(t, l.Close())

	files := imageOf(t, disk)
	content := files[segmentName(1)]
	content[bytes.Index(content, []byte(damaged))] ^= 1

	l, restored, err := Open(files.disk(t), "log", Options{SegmentBytes: 4096, Covered: covered, Salt: testSalt})
	must(t, err)
	t.Cleanup(func() { must(t, l.Close()) })
	return l, restored
}

// Open treats a damaged write in one of three ways, depending on its place in the log and on the store's position.
func TestDocumentedRepair(t *testing.T) {
	for name, test := range map[string]struct {
		damaged string
		covered raft.LogStart
		// want lists the indexes that Open returns. Parentheses mark lost entries, which have no content.
		want string
	}{
		"the last write is dropped, because a crash may have torn it": {
			damaged: "five",
			want:    "1 2 3 4",
		},
		"the entries of an earlier write are kept as lost, because that write was durable": {
			damaged: "three",
			want:    "1 2 (3) (4) 5",
		},
		"a damaged entry that the store already has is compacted": {
			damaged: "three",
			covered: startAt(raft.Position{Index: 3, Term: 1}),
			want:    "(4) 5",
		},
	} {
		l, restored := openDocumented(t, test.damaged, test.covered)
		must(t, l.CheckInvariants())

		var got []string
		for _, e := range restored.Entries {
			text := fmt.Sprint(e.Index)
			if e.Lost() {
				text = "(" + text + ")"
			}
			got = append(got, text)
		}
		if strings.Join(got, " ") != test.want {
			t.Errorf("%s: entries = %v, want %s", name, got, test.want)
		}
	}
}

// CheckInvariants detects each kind of inconsistency in the log's in-memory index. The index is a list of runs, each of
// which locates consecutive entries on disk. Each case starts from a valid index and breaks one invariant.
func TestViolatedInvariants(t *testing.T) {
	// The positions of the runs in the valid index. Run 0 has the entries 1 and 2. The log has a single segment.
	const (
		repairedRun = 1 // entry 3, which was lost and has been repaired
		lostRun     = 2 // entry 4, which is lost and has only a placeholder
		lastRun     = 3 // entry 5
	)

	for name, test := range map[string]struct {
		violate func(*Log)
		wantErr string
	}{
		"the index has a gap between two runs": {
			violate: func(l *Log) { l.mu.runs = slices.Delete(l.mu.runs, lostRun, lostRun+1) },
			wantErr: "do not follow",
		},
		"the index ends before the log does": {
			violate: func(l *Log) { l.mu.runs = l.mu.runs[:lostRun] },
			wantErr: "but its index",
		},
		"a repaired entry shares its run with the next entry": {
			violate: func(l *Log) { l.mu.runs[repairedRun].last++ },
			wantErr: "share one",
		},
		"a placeholder has a different index than its run": {
			violate: func(l *Log) { l.mu.runs[lostRun].lost.Index++ },
			wantErr: "has the position",
		},
		"an entry counts as lost although the store has applied it": {
			violate: func(l *Log) { l.opts.Covered.Position.Index = 4 },
			wantErr: "the store covers",
		},
		// A run's origin is the oldest segment that the run needs.
		"a run needs an older segment than the run before it": {
			violate: func(l *Log) { l.mu.runs[lastRun].origin-- },
			wantErr: "is older",
		},
		"a run refers to a segment that does not exist": {
			violate: func(l *Log) { l.mu.runs[repairedRun].segment++ },
			wantErr: "is missing",
		},
	} {
		t.Run(name, func(t *testing.T) {
			// The damage loses the whole write with the entries 3 and 4. Repair only entry 3.
			l, _ := openDocumented(t, "three", raft.LogStart{})
			must(t, l.Append([]raft.Batch{{Repairs: []raft.Entry{entry(3, 1, "three")}}}))
			must(t, l.CheckInvariants())

			test.violate(l)
			if err := l.CheckInvariants(); !contains(err, test.wantErr) {
				t.Errorf("CheckInvariants = %v, want an error with %q", err, test.wantErr)
			}
		})
	}
}

// The log was compacted up to the middle of a record, and a new leader replaces the rest of that record.
func TestReplaceRestOfCompactedRecord(t *testing.T) {
	l, _, err := Open(vfstest.NewMem(), "log", Options{SegmentBytes: 4096, Create: true, Salt: testSalt})
	must(t, err)
	defer l.Close()

	must(t, l.Append([]raft.Batch{{Entries: []raft.Entry{entry(1, 1, "one"), entry(2, 1, "two")}}}))
	must(t, l.Compact(startAt(raft.Position{Index: 1, Term: 1})))
	must(t, l.Append([]raft.Batch{{Entries: []raft.Entry{entry(2, 2, "new")}}}))
	must(t, l.CheckInvariants())

	span, err := l.Read(2, 100)
	if err != nil || len(span.Entries) != 1 || span.Entries[0].Term != 2 {
		t.Errorf("read %v, %v; want the entry of term 2", span, err)
	}
}
