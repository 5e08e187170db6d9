package certs

import (
	"os"
	"testing"
	"time"
)

// A starting member waits for a file that may still be being written, but not for files that are older.
func TestStartWaitsOnlyForRecentFiles(t *testing.T) {
	f := newFixture(t)
	f.clock = time.Now().Add(time.Minute)

	for _, test := range []struct {
		age        time.Duration
		wantPauses int
	}{
		{age: time.Minute, wantPauses: 0},
		{age: settleTime / 2, wantPauses: 1},
		{age: -time.Hour, wantPauses: 1}, // the file server's clock is ahead
	} {
		check(os.Chtimes(f.options.Files(Peer).CA, time.Time{}, f.clock.Add(-test.age)))

		pauses := 0
		must(load(t.Context(), f.options, f.now, during(func() { pauses++ }), f.log))
		if pauses != test.wantPauses {
			t.Errorf("one file is %v old: %d pauses, want %d", test.age, pauses, test.wantPauses)
		}
	}
}
