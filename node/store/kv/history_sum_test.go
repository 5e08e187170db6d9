package kv

import (
	"errors"
	"maps"
	"slices"
	"testing"
)

func purgeAll(t *testing.T, s *Store) {
	t.Helper()
	for !s.Purged() {
		if _, err := s.GC(1); err != nil {
			t.Fatal(err)
		}
	}
}

func historySum(s *Store) uint64 {
	v := s.View()
	defer v.Close()
	return v.HistorySum()
}

// The history sum is a checksum of all writes. Two stores with the same keys at the same revision have different sums
// if an earlier write differed.
func TestHistorySumTellsHistoriesApart(t *testing.T) {
	onEachEngine(t, testHistorySumTellsHistoriesApart)
}

func testHistorySumTellsHistoriesApart(t *testing.T, g testEngine) {
	var sums []uint64
	for i, first := range []string{"old", "new", "old"} {
		name := string(rune('a' + i))
		s := mustOpen(t, name, g.options(name))
		applyCommands(t, s, putCommand("k", first), putCommand("k", "same"))
		sums = append(sums, historySum(s))
		mustClose(t, s)
	}

	if sums[0] == sums[1] {
		t.Errorf("different histories have the same sum %x", sums[0])
	}
	if sums[0] != sums[2] {
		t.Errorf("equal histories have the sums %x and %x, want them equal", sums[0], sums[2])
	}
}

// With Options.RetainHistory, compacted events stay until RetainAfter releases them. The store can compute the history
// sum (a checksum of all writes so far) of each revision for which it still has all later events.
func TestRetainedHistory(t *testing.T) { onEachEngine(t, testRetainedHistory) }

func testRetainedHistory(t *testing.T, g testEngine) {
	options := g.options("s")
	options.RetainHistory = true
	s := mustOpen(t, "s", options)
	defer mustClose(t, s)

	// Write revisions 2 to 5, note the sum after each, and compact them all.
	large := string(make([]byte, 2000)) // stored in a separate row
	deletion := Command{Txn: Txn{Success: []Op{{Delete: &DeleteRequest{Key: []byte("a"), End: []byte("z")}}}}}
	want := map[Revision]uint64{1: 0}
	for _, c := range []Command{putCommand("a", large), putCommand("b", "v"), putCommand("a", "v"), deletion} {
		applyCommands(t, s, c)
		want[s.Revision()] = historySum(s)
	}
	applyCommands(t, s, Command{Compact: &Compaction{Revision: 5}})

	for _, released := range []Revision{1, 3, 4} {
		s.RetainAfter(released)
		purgeAll(t, s)
		maps.DeleteFunc(want, func(r Revision, _ uint64) bool { return r < released })

		v := s.View()
		// The request may include future, repeated and released revisions. Only the available sums are returned.
		got, err := v.HistorySums(t.Context(), []Revision{6, 5, 4, 4, 3, 2, 1})
		if err != nil || !maps.Equal(got, want) {
			t.Errorf("released up to %d: HistorySums = %x, %v; want %x", released, got, err, want)
		}

		ignore := func(Event) bool { return true }
		if err := v.RetainedEvents(released-1, ignore); !errors.Is(err, ErrCompacted) {
			t.Errorf("released up to %d: RetainedEvents before that: error = %v, want ErrCompacted", released, err)
		}
		// Retained events are only for the backup. Watchers must still see them as compacted.
		if err := v.BareEvents(4, ignore); !errors.Is(err, ErrCompacted) {
			t.Errorf("released up to %d: BareEvents(4): error = %v, want ErrCompacted", released, err)
		}
		mustClose(t, v)
	}
}

// A recovery detaches a store from its former cluster, and raises its revision (here to 1000). Afterwards the store
// lists its ancestor clusters, nearest first and each once, and has no history before the raised revision.
func TestDetachRecordsOrigin(t *testing.T) { onEachEngine(t, testDetachRecordsOrigin) }

func testDetachRecordsOrigin(t *testing.T, g testEngine) {
	s := mustOpen(t, "s", g.options("s"))
	defer mustClose(t, s)
	applyCommands(t, s, putCommand("k", "v"))

	err := errors.Join(s.AddAncestor(7), s.AddAncestor(8), s.AddAncestor(8), s.Detach(Applied{Index: 9}, 1000))
	if err != nil {
		t.Fatal(err)
	}

	v := s.View()
	defer mustClose(t, v)
	origin, err := v.Origin()
	must(t, err)
	if want := []uint64{8, 7}; !slices.Equal(origin.Ancestors, want) {
		t.Errorf("Ancestors = %v, want %v", origin.Ancestors, want)
	}
	if retained, err := v.RetainedAfter(); err != nil || retained != 1000 {
		t.Errorf("RetainedAfter = %d, %v; want 1000", retained, err)
	}
}
