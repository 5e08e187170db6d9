//go:build linux

package torture

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"raftsman.dev/hack/e2e/lib/history"
	"raftsman.dev/hack/e2e/lib/load"
)

// judgment is the time limit for checking a history.
const judgment = 5 * time.Minute

// running is a recorded load in progress.
type running struct {
	*load.Run
	g *group
}

// recordedPlan uses few clients, and new registers every few seconds, so that even the history of a long run can be
// checked.
func recordedPlan(endpoints []string, prefix string) load.Plan {
	return load.Plan{
		Endpoints:       endpoints,
		Prefix:          prefix,
		Writers:         5,
		Readers:         3,
		WritesPerSecond: 150,
		Timeout:         time.Second,
		Registers:       4,
		RegisterLife:    4 * time.Second,
		Redial:          200 * time.Millisecond,
		Seed:            1,
	}
}

// load starts a recorded load on all members.
func (g *group) load() running {
	g.t.Helper()
	g.loads++

	r, err := load.Start(recordedPlan(g.endpoints(), fmt.Sprintf("torture/%d", g.loads)))
	if err != nil {
		g.t.Fatal(err)
	}

	x := running{r, g}
	g.t.Cleanup(func() { abandon(g.t, r) })
	x.more(50)
	return x
}

// abandon ends the load of a failed test. It does nothing if the test has passed, because then the load has been
// stopped.
func abandon(t *testing.T, r *load.Run) {
	if !t.Failed() {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	cancel() // skips the final reads
	_, _ = r.Stop(ctx)
}

// more waits until n more writes have been acknowledged.
func (r running) more(n int) {
	r.g.t.Helper()
	want := r.Stats().Acks + n
	r.g.until(fmt.Sprintf("%d more writes are acknowledged", n), func(context.Context) error {
		if s := r.Stats(); s.Acks < want {
			return fmt.Errorf("%d of %d; the last at %v of %v",
				s.Acks, want, s.LastAck.Round(time.Millisecond), s.Now.Round(time.Millisecond))
		}
		return nil
	})
}

// stop ends the load and checks its history.
func (r running) stop() history.Figures {
	r.g.t.Helper()
	return stopAndCheck(r.g.t, r.Run)
}

// stopAndCheck ends a load and checks its history.
func stopAndCheck(t *testing.T, r *load.Run) history.Figures {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitLimit)
	defer cancel()

	result, err := r.Stop(ctx)
	if err != nil {
		t.Fatal(err)
	}

	figures := result.History.Figures(result.Length)
	began := time.Now()
	err = errors.Join(result.History.CheckLinearizable(judgment), result.History.CheckKept(result.Final))
	if err != nil {
		t.Errorf("%v\nthe history is %s", err, keep(result))
	}

	say("torture:   %v in %v, checked in %v",
		figures, result.Length.Round(time.Millisecond), time.Since(began).Round(time.Millisecond))
	return figures
}

// keep stores a history that failed the check in a place that remains after the run.
func keep(r load.Result) string {
	file := kept(fmt.Sprintf("torture-%d.json.gz", time.Now().Unix()))
	err := os.MkdirAll(filepath.Dir(file), 0o755)
	if err != nil {
		return err.Error()
	}

	f, err := os.Create(file)
	if err != nil {
		return err.Error()
	}
	if err := errors.Join(r.Pack(f), f.Close()); err != nil {
		return err.Error()
	}

	return "in " + file
}

// steady checks that the group served writes without a gap longer than the limit.
func (r running) steady(f history.Figures, gap time.Duration) {
	r.g.t.Helper()
	if f.Gap.Length() > gap {
		r.g.t.Errorf("no write was acknowledged for %v, want at most %v", f.Gap, gap)
	}
}
