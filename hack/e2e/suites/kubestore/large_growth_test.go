package kubestore

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"raftsman.dev/hack/e2e/lib/members"
)

// A quantity has levelled off if its mean in the last third of the run exceeds its mean in the middle third by at most
// growthTolerance, or by the quantity's noise if that is more. Both thirds have three periods of planFaults, and means
// even out garbage collections and compactions. For example, in 45 minutes a member with 100 MiB fails if it gains more
// than 10 MiB in 15 minutes. A slower leak needs a longer run.
const (
	growthTolerance = 0.1
	// minGrowthRun is the shortest run whose first third covers the warm-up.
	minGrowthRun = 3 * warmUp
)

// quantity is a resource that a member uses.
type quantity struct {
	name  string
	title string
	unit  string
	noise float64 // a difference that says nothing, however small the quantity is
}

var quantities = []quantity{
	{"memory", "Resident memory", "MiB", 4},    // a memtable
	{"goroutines", "Goroutines", "number", 10}, // requests in progress
	{"files", "Open files", "number", 5},       // tables that wait for a compaction
	{"disk", "Disk", "MiB", 64},                // a segment of the log
}

// growth has the means of a member's quantity in the middle and the last third of a run.
type growth struct {
	member int
	middle float64
	last   float64
	limit  float64 // for last
}

// levelled is false also if a third has no samples, because its mean is NaN.
func (g growth) levelled() bool { return g.last <= g.limit }

// growths returns the growth of a quantity in the members that can show it. A restart resets all but the disk, so the
// other quantities count only for a member that was one process throughout the run.
func (r largeResult) growths(q quantity) (all []growth) {
	for member := range members.Size {
		restarted := slices.ContainsFunc(r.Samples, func(s clusterSample) bool {
			return s.Members[member].PID != r.Samples[0].Members[member].PID
		})
		if restarted && q.name != "disk" {
			continue
		}

		var sums, counts [3]float64
		for _, s := range r.Samples {
			third := min(2, int(3*s.Counters["seconds"]/r.Duration.Seconds()))
			sums[third] += s.Members[member].Usage[q.name]
			counts[third]++
		}

		middle := sums[1] / counts[1]
		all = append(all, growth{
			member: member,
			middle: middle,
			last:   sums[2] / counts[2],
			limit:  middle + max(growthTolerance*middle, q.noise),
		})
	}
	return all
}

// checkGrowth returns an error for each quantity that is not shown to level off. It does not check a run that is
// shorter than minGrowthRun, and the report says so.
func (r largeResult) checkGrowth() error {
	if r.Duration < minGrowthRun {
		return nil
	}

	var errs []error
	for _, q := range quantities {
		all := r.growths(q)
		if len(all) == 0 {
			errs = append(errs, fmt.Errorf("%s: all members were restarted, which would hide a leak", q.name))
		}

		for _, g := range all {
			if !g.levelled() {
				errs = append(errs, fmt.Errorf("%s of m%d: the mean rose from %.0f to %.0f, want at most %.0f",
					q.name, g.member, g.middle, g.last, g.limit))
			}
		}
	}
	return errors.Join(errs...)
}

// usageModel returns a member's usage at a minute of the run, when its process has an age in minutes.
type usageModel func(member int, minute, age float64) float64

// modelResult returns 45 minutes of one quantity. All members but the first survivors restart every five minutes.
func modelResult(name string, survivors int, usage usageModel) largeResult {
	r := largeResult{System: "raftsman", Duration: 45 * time.Minute}
	for minute := range 45 {
		s := clusterSample{Fault: noFault, Counters: counters{"seconds": float64(60 * minute)}}
		for member := range members.Size {
			age := minute
			if member >= survivors {
				age %= 5
			}
			s.Members = append(s.Members, memberSample{
				PID:   minute - age,
				Usage: map[string]float64{name: usage(member, float64(minute), float64(age))},
			})
		}
		r.Samples = append(r.Samples, s)
	}
	return r
}

func TestCheckGrowth(t *testing.T) {
	leak := func(_ int, _, age float64) float64 { return 100 + age }
	warming := func(_ int, _, age float64) float64 { return 20 * min(age, 12) }
	sawtooth := func(_ int, minute, _ float64) float64 { return 500 + 100*math.Mod(minute, 7) }
	othersGrow := func(member int, minute, _ float64) float64 { return 200 + 5*minute*float64(member) }
	fewMore := func(_ int, minute, _ float64) float64 { return 10 + 3*math.Floor(minute/30) }

	incomplete := modelResult("memory", 1, warming)
	incomplete.Samples = incomplete.Samples[:25]

	for _, test := range []struct {
		name     string
		result   largeResult
		levelled bool
	}{
		{"a cache fills", modelResult("memory", 1, warming), true},
		{"compactions free the disk", modelResult("disk", 1, sawtooth), true},
		{"a few more files", modelResult("files", 1, fewMore), true},
		{"memory leaks", modelResult("memory", 1, leak), false},
		{"goroutines leak", modelResult("goroutines", 1, leak), false},
		{"files leak", modelResult("files", 1, leak), false},
		{"restarts hide a leak", modelResult("memory", 0, leak), false},
		{"only the disks of restarted members grow", modelResult("disk", 1, othersGrow), false},
		{"the last third is missing", incomplete, false},
	} {
		if err := test.result.checkGrowth(); (err == nil) != test.levelled {
			t.Errorf("%s: the error is %v, want levelled=%v", test.name, err, test.levelled)
		}
	}
}
