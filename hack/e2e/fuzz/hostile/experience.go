package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"slices"
	"sync"
	"time"
)

const (
	// leastRequests is the number of requests below which a p99 means nothing.
	leastRequests = 100
	// shownFailures is the number of failures that are printed when they happen.
	shownFailures = 10
)

// observeCustomer runs the process of the well-behaved user until ctx ends, and notes its measurements.
func (r *run) observeCustomer(ctx context.Context) error {
	t := target{Dir: r.cluster.Dir}
	for _, m := range r.cluster.Members {
		t.Addresses = append(t.Addresses, m.Client)
	}

	encoded, encodeErr := json.Marshal(t)
	self, selfErr := os.Executable()
	process := exec.Command(self)
	process.Env = append(os.Environ(), envCustomer+"="+string(encoded))
	process.Stderr = os.Stderr
	in, inErr := process.StdinPipe()
	out, outErr := process.StdoutPipe()
	if err := errors.Join(encodeErr, selfErr, inErr, outErr); err != nil {
		return err
	}

	if err := process.Start(); err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { _ = in.Close() })()

	for measurements := json.NewDecoder(out); measurements.More(); {
		var m measurement
		if err := measurements.Decode(&m); err != nil {
			return errors.Join(err, process.Process.Kill(), process.Wait())
		}
		r.noteMeasurement(m)
	}
	return process.Wait()
}

// noteMeasurement counts a request of the well-behaved user, unless the disks are full.
func (r *run) noteMeasurement(m measurement) {
	r.noteOutcome(m.Outcome)
	if r.full.Load() {
		return
	}

	failures := r.experience.record(m)
	took := m.Took.Round(time.Millisecond)
	if m.Error != "" && failures <= shownFailures {
		r.say("good user: %s on m%d failed after %v: %s%s", m.Request, m.Member, took, m.Error, r.current())
	}
	if r.verbose && m.Took >= time.Second {
		r.say("good user: %s on m%d took %v", m.Request, m.Member, took)
	}
}

// experience is how the requests of the well-behaved user have fared. It is safe for concurrent use.
type experience struct {
	outcomes *tally

	mu        sync.Mutex
	latencies map[string][]time.Duration // by request, including those that failed
	delays    []time.Duration            // see measurement.Late
	failures  int
	moves     int // see measurement.Moved
}

func newExperience() *experience {
	return &experience{outcomes: newTally(), latencies: map[string][]time.Duration{}}
}

// record counts a request, and returns the number of failures so far.
func (e *experience) record(m measurement) int {
	e.outcomes.add(m.Request, m.Outcome)

	e.mu.Lock()
	defer e.mu.Unlock()
	e.latencies[m.Request] = append(e.latencies[m.Request], m.Took)
	e.delays = append(e.delays, m.Late)
	if m.Error != "" {
		e.failures++
	}
	if m.Moved {
		e.moves++
	}
	return e.failures
}

// figures returns the sorted latencies of all requests, and the number of failures.
func (e *experience) figures() (all []time.Duration, failures int) {
	e.mu.Lock()
	defer e.mu.Unlock()

	for _, some := range e.latencies {
		all = append(all, some...)
	}
	slices.Sort(all)
	return all, e.failures
}

func (e *experience) String() string {
	all, failures := e.figures()
	return fmt.Sprintf("%d requests, %d failed, p99 %v", len(all), failures, percentile(all, 99))
}

// judge prints the customer's figures, and returns an error if they miss the goal. The customer must have stopped.
func (e *experience) judge(out io.Writer) error {
	e.outcomes.print(out, "the well-behaved user, while there was disk space")
	fmt.Fprintf(out, "\n  %-20s %10s %10s %10s\n", "latency", "p50", "p99", "longest")
	for _, name := range slices.Sorted(maps.Keys(e.latencies)) {
		some := slices.Sorted(slices.Values(e.latencies[name]))
		fmt.Fprintf(out, "  %-20s %10v %10v %10v\n",
			name, percentile(some, 50), percentile(some, 99), percentile(some, 100))
	}

	slices.Sort(e.delays)
	fmt.Fprintf(out, "  in total: %v; %d moved to another member; it began its requests up to %v late (p99)\n\n",
		e, e.moves, percentile(e.delays, 99))

	all, failures := e.figures()
	if e.moves > len(all)/50 {
		return fmt.Errorf("%d of %d requests had to move to another member; want at most 2 %%", e.moves, len(all))
	}
	if failures > 0 || len(all) < leastRequests || percentile(all, 100) > stallLimit {
		return fmt.Errorf("the well-behaved user had %v; want at least %d, none failed, and none longer than %v",
			e, leastRequests, stallLimit)
	}
	return nil
}

// percentile returns the smallest of the sorted latencies that p percent do not exceed, in whole milliseconds.
func percentile(sorted []time.Duration, p int) time.Duration {
	if len(sorted) == 0 {
		return 0
	}
	return sorted[(len(sorted)*p+99)/100-1].Truncate(time.Millisecond)
}
