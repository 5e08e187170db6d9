package kv

import (
	"math/rand/v2"
	"slices"
	"testing"

	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/engine"
	"raftsman.dev/node/store/engine/memory"
	"raftsman.dev/node/version"
)

// timedStore is a store at the version that records times, with the times that it should have recorded.
type timedStore struct {
	*Store
	t       *testing.T
	version version.Version
	// want holds the time of each revision, starting with the unused revision 0.
	want []int64
}

func newTimedStore(t *testing.T, v version.Version) *timedStore {
	s := &timedStore{Store: mustOpen(t, "store", memoryOptions(memory.New())), t: t, want: []int64{0, 0}}
	s.version = v
	t.Cleanup(func() { mustClose(t, s.Store) })
	applyCommands(t, s.Store, Command{Version: v, Versions: &command.VersionChange{Raise: true}})
	return s
}

// write applies a put with the time sent, and expects its revision to get the time recorded.
func (s *timedStore) write(sent, recorded int64) {
	c := putCommand(letter(uint64(len(s.want))), "v")
	c.Version = max(s.version, version.RevisionTimes)
	c.Time = sent
	applyCommands(s.t, s.Store, c)
	s.want = append(s.want, recorded)
}

// check compares the time of every revision, and the boundary at every recorded time, with s.want.
func (s *timedStore) check() {
	s.t.Helper()
	view := s.View()
	defer view.Close()

	first := max(view.Compacted(), 1)
	var revisions []Revision
	var wantTimes []int64
	for revision, want := range append(slices.Clone(s.want), 0) {
		if Revision(revision) < first {
			want = 0
		}
		revisions = append(revisions, Revision(revision))
		wantTimes = append(wantTimes, want)
	}

	// Both orders matter, because TimesOf reuses a span for the following revisions.
	for range 2 {
		if got, err := view.TimesOf(revisions); !slices.Equal(got, wantTimes) || err != nil {
			s.t.Fatalf("TimesOf(%d) = %d, %v, want %d", revisions, got, err, wantTimes)
		}
		slices.Reverse(revisions)
		slices.Reverse(wantTimes)
	}

	if !slices.IsSorted(s.want) { // see TestSecondsInDoubt
		return
	}
	for _, recorded := range s.want {
		time := recorded + 1
		want := TimeBoundary{Last: s.revisionBefore(first, time)}
		if got, err := view.RevisionBefore(time, slices.Max(s.want)); got != want || err != nil {
			s.t.Fatalf("RevisionBefore(%d) = %+v, %v, want %+v", time, got, err, want)
		}
	}
}

// revisionBefore is the naive twin of View.RevisionBefore, for times that never step back.
func (s *timedStore) revisionBefore(first Revision, time int64) Revision {
	last := first - 1
	for int(last)+1 < len(s.want) && s.want[last+1] < time {
		last++
	}
	return last
}

func (s *timedStore) timeRows() (count int) {
	must(s.t, engine.EachRowOfKind(s.gen.db, "the times", prefixTime, func(_, _ []byte) error {
		count++
		return nil
	}))
	return count
}

func TestTimesOfLateCommandsAndWrongClocks(t *testing.T) {
	const year = 365 * 24 * 60 * 60
	s := newTimedStore(t, version.RevisionTimes)
	s.write(0, 0) // from a member that has not applied the raise of the version
	s.write(100, 100)
	s.write(100-LateSeconds, 100)
	s.write(0, 100)
	s.write(101, 101)
	s.write(101+year, 101+year)
	s.write(102, 102) // one wrong clock must not stop the time
	s.write(102-LateSeconds-1, 102-LateSeconds-1)
	s.check()
}

func TestUnconfirmedTimeIsUnknown(t *testing.T) {
	s := newTimedStore(t, version.ConfirmedTimes)
	s.write(100, 100)
	s.write(0, 0)
	s.write(0, 0)
	s.write(100, 100)
	s.check()
}

// A member of release 0.2.0 could not open the rows, so the upgrade could not be rolled back.
func TestNoTimesBeforeFinalization(t *testing.T) {
	s := &timedStore{Store: mustOpen(t, "store", memoryOptions(memory.New())), t: t, want: []int64{0, 0}}
	defer mustClose(t, s.Store)

	s.write(100, 0)
	s.check()
	if rows := s.timeRows(); rows != 0 {
		t.Errorf("time rows = %d, want 0", rows)
	}
}

// Times last exactly as long as their revisions, through compactions, partial garbage collection and snapshots.
func TestTimesLastAsLongAsTheHistory(t *testing.T) {
	for seed := range uint64(20) {
		rng := rand.New(rand.NewPCG(seed, 0))
		s := newTimedStore(t, version.RevisionTimes)

		now := int64(1000)
		for range 150 {
			now += rng.Int64N(2)
			s.write(now, now)

			switch rng.IntN(10) {
			case 0:
				from := max(s.Compacted(), 0) + 1
				at := from + Revision(rng.Int64N(int64(s.Revision()-from)+1))
				applyCommands(t, s.Store, Command{Compact: &command.Compaction{Revision: at}})
			case 1, 2:
				_, err := s.GC(1 + rng.IntN(10))
				must(t, err)
				s.check()
			case 3:
				received := mustOpen(t, "store", memoryOptions(memory.New()))
				sendSnapshot(t, s.Store, received)
				mustClose(t, s.Store)
				s.Store = received
			}
		}

		s.write(now+1, now+1)
		applyCommands(t, s.Store, Command{Compact: &command.Compaction{Revision: s.Revision()}})
		_, err := s.GC(1 << 20)
		must(t, err)
		s.check()
		if rows := s.timeRows(); rows != 0 {
			t.Errorf("seed %d: time rows after a full compaction = %d, want 0", seed, rows)
		}
	}
}
