package scenarios

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/hack/e2e/lib/history"
	"raftsman.dev/hack/e2e/lib/load"
)

const (
	atLeast        = 100             // minimum rate of acknowledged writes per second for a recorded load
	maxGap         = 3 * time.Second // maximum time between two acknowledgements if writes must continue
	opLimit        = time.Second     // for one attempt of a client operation
	retryUntilDone = 3 * time.Second // how long a client retries an operation
	redial         = time.Second / 2 // maximum backoff between two attempts of a client to connect to a member
	judgment       = time.Minute     // time limit for the linearizability check
)

// condition returns the condition of the given type with its whole message, or an empty one if it does not exist.
func condition(c *api.RaftCluster, kind string) metav1.Condition {
	for _, cond := range c.Status.Conditions {
		if cond.Type == kind {
			cond.Message = c.Status.FullMessage(cond)
			return cond
		}
	}
	return metav1.Condition{}
}

// runningLoad is a recorded load in progress.
type runningLoad struct {
	s     *suite
	t     *testing.T
	spans *[]span    // the operations for the table
	disk  *load.Disk // the disk of all members
}

// load starts a recorded load through the client Service of a cluster, with 200 writes and 200 reads per second.
func (c cluster) load(t *testing.T) runningLoad {
	t.Helper()
	return c.loadWith(t, redial)
}

// loadWith is load with a value for load.Plan.Redial.
func (c cluster) loadWith(t *testing.T, redial time.Duration) runningLoad {
	t.Helper()
	p := c.loadPlan(t)
	p.Redial = redial
	return c.startLoad(t, p)
}

// loadPlan returns the plan that load uses.
func (c cluster) loadPlan(t *testing.T) load.Plan {
	t.Helper()
	c.client(t)
	c.runs++

	return load.Plan{
		Endpoints:       []string{c.service()},
		TLS:             c.credentials(t),
		Prefix:          fmt.Sprintf("run-%d-%d", time.Now().Unix(), c.runs),
		Writers:         20,
		Readers:         6,
		WritesPerSecond: 200,
		Timeout:         opLimit,
		RetryFor:        retryUntilDone,
		Redial:          redial,
		Registers:       8,
		Seed:            uint64(time.Now().UnixNano()),
		RegisterLife:    5 * time.Minute, // keeps the check of a long run feasible
	}
}

// startLoad starts a recorded load, and waits for its first writes.
func (c cluster) startLoad(t *testing.T, p load.Plan) runningLoad {
	t.Helper()
	t.Logf("load: seed=%d prefix=%s", p.Seed, p.Prefix)
	if _, err := c.callClientPod(t.Context(), clientPod(), http.MethodPost, "/start", p); err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { c.stopAbandonedLoad(t) })
	r := runningLoad{s: c.suite, t: t, spans: &[]span{}}
	var err error
	if r.disk, err = load.WatchDisk(t.Context(), c.dir, time.Now().Add(-r.now())); err != nil {
		t.Fatal(err)
	}

	r.awaitWrites(200)
	return r
}

// stopAbandonedLoad stops the load of a scenario that has failed, because later scenarios could not start theirs.
func (s *suite) stopAbandonedLoad(t *testing.T) {
	if !t.Failed() {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(t.Context()), 10*time.Second)
	defer cancel()
	// The scenario may have stopped it, or deleted its cluster.
	_, _ = s.callClientPod(ctx, clientPod(), http.MethodPost, "/stop", nil)
}

// stats returns the current statistics of the load.
func (r runningLoad) stats(ctx context.Context) (load.Stats, error) {
	var stats load.Stats
	text, err := r.s.callClientPod(ctx, clientPod(), http.MethodGet, "/stats", nil)
	if err == nil {
		err = json.Unmarshal(text, &stats)
	}
	return stats, err
}

// awaitWrites waits until n more writes have been acknowledged.
func (r runningLoad) awaitWrites(n int) {
	r.t.Helper()
	want := -1
	r.s.until(r.t, fmt.Sprintf("%d more writes are acknowledged", n), func(ctx context.Context) error {
		stats, err := r.stats(ctx)
		switch {
		case err != nil:
			return err
		case want < 0:
			want = stats.Acks + n
		}

		if stats.Acks < want {
			return fmt.Errorf("%d of %d; the last at %v of %v",
				stats.Acks, want, stats.LastAck.Round(time.Millisecond), stats.Now.Round(time.Millisecond))
		}

		return nil
	})
}

// end ends the load and returns its result.
func (r runningLoad) end() load.Result {
	r.t.Helper()
	packed, err := r.s.callClientPod(r.t.Context(), clientPod(), http.MethodPost, "/stop", nil)
	if err != nil {
		r.t.Fatal(err)
	}

	stalls, err := r.disk.Stop()
	if err != nil {
		r.t.Fatal(err)
	}

	result, err := load.Unpack(bytes.NewReader(packed))
	if err != nil {
		r.t.Fatal(err)
	}

	result.Stalls = append(result.Stalls, stalls...)
	return result
}

// stop is judged, and returns the figures.
func (r runningLoad) stop() history.Figures {
	r.t.Helper()
	return figuresOf(r.stopAndCheckHistory())
}

func figuresOf(result load.Result) history.Figures {
	figures := result.History.Figures(result.Length)
	figures.Gap = result.History.Window(0, result.Length, result.Length, result.Stalls).Gap
	return figures
}

// stopAndCheckHistory ends the load and checks its history: it must be linearizable and contain every acknowledged
// write.
func (r runningLoad) stopAndCheckHistory() load.Result {
	r.t.Helper()
	result := r.end()
	figures := figuresOf(result)
	r.rows(result)
	r.s.say("  %v in %v", figures, result.Length.Round(time.Millisecond))
	r.t.Logf("%v in %v", figures, result.Length.Round(time.Millisecond))
	err := errors.Join(result.History.CheckLinearizable(judgment), result.History.CheckKept(result.Final))
	if err != nil {
		file := filepath.Join(r.s.dir, fmt.Sprintf("history-%d.json.gz", time.Now().Unix()))
		var packed bytes.Buffer
		r.t.Errorf("%v\nthe whole history is in %s (%v)",
			err, file, errors.Join(result.Pack(&packed), os.WriteFile(file, packed.Bytes(), 0o644)))
	}

	return result
}

// requireSteadyWrites checks that writes continued: at a sufficient rate and without a long gap.
func (r runningLoad) requireSteadyWrites(f history.Figures) {
	r.t.Helper()
	if f.PerSecond < atLeast {
		r.t.Errorf("%.0f writes per second were acknowledged, want at least %d", f.PerSecond, atLeast)
	}
	r.requireNoLongGap(f)
}

// requireNoLongGap checks that writes were never interrupted for maxGap or longer.
func (r runningLoad) requireNoLongGap(f history.Figures) {
	r.t.Helper()
	if f.Gap.Length() >= maxGap {
		r.t.Errorf("no write was acknowledged for %v, want less than %v", f.Gap, maxGap)
	}
}
