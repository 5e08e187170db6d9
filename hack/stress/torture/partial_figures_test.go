//go:build linux

package torture

import (
	"slices"
	"testing"
	"time"
)

// TestFiguresShowMisses: a client sends one request a second during a fault of 30 s. The bounds accept a short outage,
// and detect a long one, lasting failures and a late watch.
func TestFiguresShowMisses(t *testing.T) {
	at := func(second int64) time.Time { return time.Unix(second, 0) }
	p := period{began: at(0), healed: at(30), stopped: at(30)}

	for name, c := range map[string]struct {
		fails    func(second int64) bool
		watchLag int64
		want     []string
	}{
		"short outage": {fails: func(s int64) bool { return s < 9 }, watchLag: 9},
		"long outage":  {fails: func(s int64) bool { return s < 11 }, want: []string{"too long without service"}},
		"every third":  {fails: func(s int64) bool { return s%3 == 0 }, want: []string{"requests keep failing"}},
		"late watch":   {fails: func(int64) bool { return false }, watchLag: 11, want: []string{"stale watch"}},
		"no recovery": {
			fails: func(s int64) bool { return s > 15 },
			want:  []string{"requests keep failing", "too long without service"},
		},
	} {
		w := &witness{name: allEndpoints, watched: map[int64]time.Time{}}
		for second := range int64(30) {
			r := request{began: at(second), ended: at(second)}
			if !c.fails(second) {
				r.revision = second + 1
				w.watched[r.revision] = at(second + c.watchLag)
			}
			w.puts = append(w.puts, r)
			w.gets = append(w.gets, r)
		}

		if got := p.summarize([]*witness{w}, at(60)).misses(row{}); !slices.Equal(got, c.want) {
			t.Errorf("%s: misses %q, want %q", name, got, c.want)
		}
	}
}

func TestHasWarning(t *testing.T) {
	for line, want := range map[string]bool{
		`{"level":"WARN","peer":"m1"}`:                      true,
		`{"level":"error","msg":"m1 is down"}`:              true,
		`{"level":"WARN","msg":"slow request","name":"m1"}`: false,
		`{"level":"warning","peer":"m10"}`:                  false,
		`{"level":"info","error":"m1 is down"}`:             false,
	} {
		if hasWarning(line, "m1") != want {
			t.Errorf("%s: want %v", line, want)
		}
	}
}
