package kv

import (
	"slices"
	"testing"

	"raftsman.dev/node/version"
)

// Exactly the seconds around a wrong or missing time are refused, and every other second gets the right revision.
func TestSecondsInDoubt(t *testing.T) {
	const (
		base = 1_800_000_000
		year = 365 * 24 * 60 * 60
		none = -base
	)
	// A write has a true time, and a time that was recorded. Both are relative to base.
	type write struct{ at, recorded int64 }

	for name, test := range map[string]struct {
		writes      []write
		now         int64
		from, until int64 // the seconds in doubt
	}{
		"the mistake is dated a minute early": {[]write{{30, 30}, {100, 100}, {102, 42}, {104, 104}}, 200, 31, 104},
		"it is the last write":                {[]write{{30, 30}, {100, 100}, {102, 42}}, 200, 31, 200},
		"two writes are dated a minute late": {
			[]write{{100, 100}, {101, 161}, {102, 162}, {104, 104}, {106, 106}, {170, 170}}, 200, 101, 170,
		},
		"their times have not passed yet": {
			[]write{{100, 100}, {101, 161}, {102, 162}, {104, 104}, {106, 106}}, 110, 101, 104,
		},
		"a write is dated next year": {[]write{{100, 100}, {101, year}, {103, 103}, {105, 105}}, 200, 101, 103},
		"a write is dated last year": {[]write{{9, 9}, {100, 100}, {101, -year}, {103, 103}}, 200, 101, 103},
		"a write has no time":        {[]write{{100, 100}, {101, none}, {103, 103}, {105, 105}}, 200, 101, 113},
		"a clock that stays wrong": {
			[]write{{9, 9}, {50, 50}, {51, 66}, {52, 52}, {53, 68}, {54, 54}, {70, 70}, {80, 80}}, 200, 51, 70,
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newTimedStore(t, version.ConfirmedTimes)
			for _, w := range test.writes {
				s.write(base+w.recorded, base+w.recorded)
			}
			view := s.View()
			defer view.Close()

			for at := int64(1); at <= test.now; at++ {
				got, err := view.RevisionBefore(base+at, base+test.now)
				must(t, err)

				earlier := slices.DeleteFunc(slices.Clone(test.writes), func(w write) bool { return w.at >= at })
				want := Revision(1 + len(earlier))
				isInDoubt := test.from <= at && at <= test.until
				if (got.InDoubt != 0) != isInDoubt || (!isInDoubt && got.Last != want) {
					t.Errorf("second %d: boundary = %+v, want revision %d, in doubt: %t", at, got, want, isInDoubt)
				}
			}
		})
	}
}
