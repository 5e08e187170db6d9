package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"sync"
	"time"
)

// steady configures a measurement of how an event affects puts at a constant rate.
type steady struct {
	place
	keys     keys
	value    int           // size of a value in bytes
	workers  int           // number of clients that put
	share    float64       // of the capacity, for the constant rate
	capacity time.Duration // duration of the measurement of the capacity
	baseline time.Duration // duration of the measurement before the event
	timeout  time.Duration // time limit for the event
}

// parse parses the arguments. f has the flags that only some measurements have, and o the defaults. event describes the
// event in the help, such as "the member joins".
func (o *steady) parse(f *flag.FlagSet, args []string, event string) error {
	o.progress = timedProgress
	f.IntVar(&o.value, "value-bytes", o.value, "size of a value")
	f.IntVar(&o.workers, "workers", 128, "number of clients that put")
	f.Float64Var(&o.share, "share", 0.3, "put rate while "+event+", as a share of the measured capacity")
	f.DurationVar(&o.capacity, "capacity", 15*time.Second, "duration of the capacity measurement")
	f.DurationVar(&o.baseline, "baseline", o.baseline, "duration of the measurement before "+event)
	f.DurationVar(&o.timeout, "timeout", o.timeout, "time limit for the measurement while "+event)
	if err := o.place.parse(f, args); err != nil {
		return err
	}

	if o.value < 16 || o.workers < 1 || o.share <= 0 || o.share > 1 {
		return errors.New("--value-bytes must be at least 16, --workers positive, and --share above 0 and at most 1")
	}
	return nil
}

// fill loads the keys and reports the progress.
func (o *steady) fill(ctx context.Context, g *group) error {
	const step = 512 * batch
	for first := keys(0); first < o.keys; first += step {
		last := min(first+step, o.keys)
		if _, err := g.fill(ctx, first, last, o.value, uint64(first), (*worker).randomize); err != nil {
			return err
		}
		o.progress("  %d keys", last)
	}
	return nil
}

// impact is how an event affects puts at a constant rate.
type impact struct {
	capacity, rate float64 // puts per second: at full speed, and during the measurement
	samples        []sample
	before, during []time.Duration // sorted latencies
	failed         int
	lastError      error
}

// sample is one put: the time at which it was scheduled, and the time from then until the response.
type sample struct {
	due  time.Time
	took time.Duration
}

// findRate measures how many puts per second are possible at full speed, on keys of the filled store. The rate is a
// share of that.
func (o *steady) findRate(ctx context.Context, g *group) (impact, error) {
	wl := workload{name: "capacity", clients: 2 * o.workers, size: o.value, do: put(o.keys, "")}
	t, err := g.run(ctx, wl, 3, 2*time.Second, o.capacity)
	if err == nil && len(t.latencies) == 0 {
		err = fmt.Errorf("no put succeeded: %w", t.lastError)
	}
	return impact{capacity: t.perSecond(), rate: o.share * t.perSecond()}, err
}

// begin puts at the constant rate until end is called, regardless of how long responses take. A put that waits behind a
// slow one is late, and its latency includes the delay.
func (o *steady) begin(ctx context.Context, g *group, i *impact) (end func()) {
	ctx, stop := context.WithCancel(ctx)
	interval := time.Duration(float64(o.workers) / i.rate * float64(time.Second))
	start, do := time.Now(), put(o.keys, "")
	var workers sync.WaitGroup
	var mu sync.Mutex // guards i

	for n := range o.workers {
		w, c := newWorker(2, n, o.value), g.clients[n%len(g.clients)]
		workers.Go(func() {
			for due := start.Add(interval * time.Duration(n) / time.Duration(o.workers)); ; due = due.Add(interval) {
				pause(ctx, time.Until(due))
				if ctx.Err() != nil {
					return
				}

				// Requests that have started are completed and counted, even if ctx ends.
				request, cancel := context.WithTimeout(context.WithoutCancel(ctx), 20*time.Second)
				err := do(request, c, w)
				took := time.Since(due)
				cancel()
				mu.Lock()
				if err == nil {
					i.samples = append(i.samples, sample{due, took})
				} else {
					i.failed, i.lastError = i.failed+1, err
				}

				mu.Unlock()
			}
		})
	}

	return func() {
		stop()
		workers.Wait()
	}
}

// split divides the puts since from into those before the event, which began at zero, and those during it.
func (i *impact) split(from, zero, to time.Time) {
	i.before, i.during = between(i.samples, from, zero), between(i.samples, zero, to)
}

// between returns the sorted latencies of the samples that were scheduled in [from, to).
func between(all []sample, from, to time.Time) []time.Duration {
	var took []time.Duration
	for _, s := range all {
		if !s.due.Before(from) && s.due.Before(to) {
			took = append(took, s.took)
		}
	}
	slices.Sort(took)
	return took
}

// slower returns the p99 of puts during the event, divided by the p99 before.
func (i *impact) slower() float64 {
	return ratio(percentile(i.during, 0.99), percentile(i.before, 0.99))
}

// String returns the results in one line.
func (i *impact) String() string {
	p := func(took []time.Duration, q float64) time.Duration {
		return percentile(took, q).Round(10 * time.Microsecond)
	}
	text := fmt.Sprintf("puts at %.0f/s, %.0f %% of %.0f/s; before: %d, p50 %v, p99 %v; during: "+
		"%d, p50 %v, p99 %v (%.2f times); %d failed",
		i.rate, 100*i.rate/i.capacity, i.capacity, len(i.before), p(i.before, 0.5), p(i.before, 0.99),
		len(i.during), p(i.during, 0.5), p(i.during, 0.99), i.slower(), i.failed)
	if i.lastError != nil {
		text += fmt.Sprintf(", the last with: %v", i.lastError)
	}
	return text
}

// unmet are the requirements that a measurement has not met.
type unmet []error

func (u *unmet) demand(met bool, format string, args ...any) {
	if !met {
		*u = append(*u, fmt.Errorf(format, args...))
	}
}
