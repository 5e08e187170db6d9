package kv

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"raftsman.dev/node/store/auth"
)

// loadLeasedKeys fills a store with a lease of several batches, a lease of one key, a batch of leases without keys,
// and a key without a lease. Some values are separated.
func loadLeasedKeys(t *testing.T, s *Store) {
	t.Helper()
	all := make([]KeyValue, 4000)
	for i := range all {
		all[i] = KeyValue{
			Key:            fmt.Appendf(nil, "%04d", i),
			Value:          fmt.Append(nil, i*i),
			CreateRevision: 2,
			ModRevision:    Revision(2 + i),
			Version:        3,
			Lease:          int64(min(i, 2)),
		}
	}

	leases := []Lease{{ID: 1, TTL: 10}, {ID: 2, TTL: 20, RemainingTTL: 5, Owner: "shop"}}
	for i := range int64(maxReusedLeases) {
		leases = append(leases, Lease{ID: -1 - i, TTL: 30 + i})
	}

	err := restore(s, Contents{
		Revision: Revision(len(all) + 1),
		Auth:     auth.New(),
		Leases:   leases,
		Versions: versions(all...),
	})
	if err != nil {
		t.Fatal(err)
	}
}

// withoutLeaseIDs describes the leases and keys of a store, and identifies each lease by its TTL.
func withoutLeaseIDs(t *testing.T, s *Store) (lines []string) {
	t.Helper()
	contents, all := contentsOf(t, s, 1<<20)

	ttls := map[int64]int64{}
	for _, l := range contents.Leases {
		ttls[l.ID] = l.TTL
		l.ID = 0
		lines = append(lines, fmt.Sprint(l))
	}
	slices.Sort(lines)

	for i := range all {
		all[i].Lease = ttls[all[i].Lease]
	}
	return append(lines, showKVs(all))
}

// TestRenumberLeases interrupts Detach before each of its batches, and repeats it. Only the lease IDs may change.
func TestRenumberLeases(t *testing.T) { onEachEngine(t, testRenumberLeases) }

func testRenumberLeases(t *testing.T, g testEngine) {
	errCrash := errors.New("crash")
	for batches := 0; ; batches++ {
		// The source offers each ID twice, and begins with those that are in use.
		draws := int64(1)
		raise := Raise{To: 10_000, NewLeaseID: func() int64 {
			draws++
			return draws / 2
		}}

		dir := fmt.Sprint("s", batches)
		s := mustOpen(t, dir, g.options(dir))
		loadLeasedKeys(t, s)
		want := withoutLeaseIDs(t, s)
		mustClose(t, s)

		left := batches
		options := g.options(dir)
		options.MakeRoom = func(int) error {
			left--
			if left < 0 {
				return errors.Join(errCrash, s.Flush())
			}
			return nil
		}

		s = mustOpen(t, dir, options)
		err := s.Detach(Applied{Index: 9}, raise)
		interrupted := errors.Is(err, errCrash)
		if interrupted {
			mustClose(t, s)
			s = mustOpen(t, dir, g.options(dir))
			err = s.Detach(Applied{Index: 9}, raise)
		}
		if err != nil {
			t.Fatal(err)
		}

		if got := withoutLeaseIDs(t, s); !slices.Equal(got, want) {
			t.Errorf("after %d batches:\n have %.200s\n want %.200s", batches, got, want)
		}
		checkRenumbered(t, s)
		mustClose(t, s)

		if interrupted {
			continue
		}
		if batches < 2 {
			t.Error("no crash has interrupted the move of a lease")
		}
		return
	}
}

// checkRenumbered checks that the old IDs are gone, and that a new member would accept all rows.
func checkRenumbered(t *testing.T, s *Store) {
	t.Helper()
	for id := range s.leases {
		if id <= 2 {
			t.Errorf("lease %d still exists", id)
		}
	}

	v := s.View()
	defer mustClose(t, v)

	accept := func(key, value []byte) error { return checkRow(key, value, s.opts.Versions) }
	if err := errors.Join(v.CheckInvariants(), v.rows(nil, accept)); err != nil {
		t.Error(err)
	}
}
