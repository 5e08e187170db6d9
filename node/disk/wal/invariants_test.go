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

// Open treats a damaged write in one of three ways. Each key lists the entries that Open must return. Parentheses mark
// lost entries, which have a position but no content.
func TestDocumentedRepair(t *testing.T) {
	for want, test := range map[string]struct {
		damaged string
		covered raft.LogStart
	}{
		// The last write may have been torn by a crash, so it is dropped.
		"1 2 3 4": {damaged: "five"},
		// A later write shows that this write was durable, so all its entries are kept as lost.
		"1 2 (3) (4) 5": {damaged: "three"},
		// The store already has entry 3, so the log is compacted up to there.
		"(4) 5": {damaged: "three", covered: startAt(raft.Position{Index: 3, Term: 1})},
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
		if strings.Join(got, " ") != want {
			t.Errorf("entries after damaging %q = %v, want %s", test.damaged, got, want)
		}
	}
}

// CheckInvariants detects each kind of inconsistency in the log's in-memory index. The index is a list of runs, each of
// which locates consecutive entries on disk. The test starts from these runs:
//
//	runs[0]  entries 1 and 2
//	runs[1]  entry 3, which was lost and has been repaired
//	runs[2]  entry 4, which is lost
//	runs[3]  entry 5
//
// It then breaks one invariant at a time. Each key is part of the expected error text.
func TestViolatedInvariants(t *testing.T) {
	for want, spoil := range map[string]func(*Log){
		// Entry 4 is missing between 3 and 5.
		"do not follow": func(l *Log) { l.mu.runs = slices.Delete(l.mu.runs, 2, 3) },
		// The index ends before the log does.
		"but its index": func(l *Log) { l.mu.runs = l.mu.runs[:2] },
		// A repaired entry must have a run of its own.
		"share one": func(l *Log) { l.mu.runs[1].last++ },
		// The placeholder for entry 4 has another index.
		"has the position": func(l *Log) { l.mu.runs[2].lost.Index++ },
		// An entry that the store has must not count as lost.
		"the store covers": func(l *Log) { l.opts.Covered.Position.Index = 4 },
		// A later entry must not need an older segment than an earlier entry.
		"is older": func(l *Log) { l.mu.runs[3].origin-- },
		// The run refers to a segment that does not exist.
		"is missing": func(l *Log) { l.mu.runs[1].segment++ },
	} {
		l, _ := openDocumented(t, "three", raft.LogStart{})
		must(t, l.Append([]raft.Batch{{Repairs: []raft.Entry{entry(3, 1, "three")}}}))
		must(t, l.CheckInvariants())

		spoil(l)
		if err := l.CheckInvariants(); !contains(err, want) {
			t.Errorf("CheckInvariants = %v, want an error with %q", err, want)
		}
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
