package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/google/pprof/profile"

	"raftsman.dev/hack/e2e/lib/members"
)

const (
	// releaseLimit is how long a member may take to release what the attackers held. A request waits for at most 30 s.
	releaseLimit = 40 * time.Second
	// heapSlack allows for maps and queues that keep their peak size, and for the sampling error of a profile. They
	// take 3 to 5 MiB after a round.
	heapSlack = 8 << 20
	// goroutineSlack allows for the probes' connections, and for those between members that are opened on first use.
	// The latter take 19 goroutines.
	goroutineSlack = 30
	// heapSampling makes a member sample one allocation per 64 KiB. At Go's default rate, heapSlack is only 16 samples.
	heapSampling = "GODEBUG=memprofilerate=65536"
)

// keptMemory matches the call stacks of allocations that rightly outlast the attackers. Everything else counts, so a
// new kind of leak needs no change here.
var keptMemory = regexp.MustCompile(strings.Join([]string{
	`/cockroachdb/pebble/`,                 // memtables, the block cache and the metadata of tables
	`/store/mvcc\.`,                        // the caches of versions and ranges
	`\.applyLeases|\(\*Lessor\)\.granted`,  // the attackers' leases remain
	`\.readLeasesAs|\(\*Lessor\)\.Reset`,   // the same leases, after a restart or a snapshot
	`/store/kv\.ShrinkLeases`,              // the maps of those leases, after others have expired
	`/disk/wal\.`,                          // the log's index and write buffer
	`transport\.(readFrame|\(\*..coder\))`, // the newest log entries, and each peer's buffers
	`raft\.\(\*stateCheck\)`,               // a bounded history of checksums
	`(?m:^runtime\.malg$)`,                 // Go never frees the descriptor of a goroutine, but reuses it
}, "|"))

// byStack is an amount of bytes or goroutines for each call stack: its functions, the innermost first, one on a line.
type byStack map[string]int64

// footprint is what a member holds at one moment.
type footprint struct {
	heap       byStack // live bytes, without keptMemory
	goroutines byStack
}

func (r *run) recordBaseline(ctx context.Context) error {
	for _, m := range r.cluster.Members {
		f, err := readFootprint(ctx, m.Metrics)
		if err != nil {
			return fmt.Errorf("record the baseline of %s: %w", m.Name, err)
		}
		r.baseline = append(r.baseline, f)
	}
	return nil
}

// checkLeaks waits until the heap and the goroutines of every member have returned to their baseline. The attackers
// must have disconnected. All rounds use the same baseline, so a slow leak adds up until the members are restarted.
func (r *run) checkLeaks(ctx context.Context) error {
	for i, m := range r.cluster.Members {
		before := r.baseline[i]
		var now footprint

		err := members.Wait{Limit: releaseLimit, Interval: time.Second}.Until(ctx, func(context.Context) (err error) {
			// A member that does not serve has stopped its gRPC workers, which would make up for leaked goroutines.
			if err := r.readAsRoot(ctx, i); err != nil {
				return err
			}

			// With the wait's own context, a timeout of the last read would replace the report of the leak.
			if now, err = readFootprint(ctx, m.Metrics); err != nil {
				return err
			}
			return now.checkGrowth(before)
		})
		if err != nil {
			return fmt.Errorf("%s is not back at its baseline %v after the attacks: %w", m.Name, releaseLimit, err)
		}

		r.say("%s is back at its baseline: %+d KiB of heap, %+d goroutines",
			m.Name, (now.heap.total()-before.heap.total())>>10, now.goroutines.total()-before.goroutines.total())
	}
	return nil
}

func (f footprint) checkGrowth(before footprint) error {
	return errors.Join(
		f.heap.checkGrowth(before.heap, heapSlack, "bytes of heap"),
		f.goroutines.checkGrowth(before.goroutines, goroutineSlack, "goroutines"))
}

func (s byStack) total() (sum int64) {
	for _, amount := range s {
		sum += amount
	}
	return sum
}

// checkGrowth fails if the total has grown by more than slack. The error lists the stacks that have grown the most.
func (s byStack) checkGrowth(before byStack, slack int64, unit string) error {
	const listedStacks = 5

	grown := s.total() - before.total()
	if grown <= slack {
		return nil
	}

	growth := func(stack string) int64 { return s[stack] - before[stack] }
	stacks := slices.SortedFunc(maps.Keys(s), func(a, b string) int { return cmp.Compare(growth(b), growth(a)) })

	var list strings.Builder
	for _, stack := range stacks[:min(len(stacks), listedStacks)] {
		fmt.Fprintf(&list, "\n\t%+d in %s", growth(stack), strings.ReplaceAll(stack, "\n", "\n\t\t"))
	}
	return fmt.Errorf("%d more %s, want at most %d:%s", grown, unit, slack, &list)
}

// readFootprint makes a member collect its garbage, and reads its profiles from its metrics port.
func readFootprint(ctx context.Context, address string) (f footprint, err error) {
	ctx, cancel := context.WithTimeout(ctx, releaseLimit)
	defer cancel()

	// The contents of a sync.Pool survive one collection.
	for range 2 {
		if f.heap, err = readProfile(ctx, address, "heap?gc=1", "inuse_space"); err != nil {
			return f, err
		}
	}
	maps.DeleteFunc(f.heap, func(stack string, _ int64) bool { return keptMemory.MatchString(stack) })

	f.goroutines, err = readProfile(ctx, address, "goroutine", "goroutine")
	return f, err
}

func readProfile(ctx context.Context, address, page, sampleType string) (byStack, error) {
	data, err := members.Get(ctx, "http://"+address+"/debug/pprof/"+page)
	if err != nil {
		return nil, err
	}

	parsed, err := profile.ParseData(data)
	if err != nil {
		return nil, err
	}
	column, err := parsed.SampleIndexByName(sampleType)
	if err != nil {
		return nil, err
	}

	amounts := byStack{}
	for _, sample := range parsed.Sample {
		var functions []string
		for _, location := range sample.Location {
			for _, line := range location.Line {
				functions = append(functions, line.Function.Name)
			}
		}
		amounts[strings.Join(functions, "\n")] += sample.Value[column]
	}
	return amounts, nil
}
