//go:build integration

package integration

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// This file parses Prometheus histograms, from which TestManyClusters computes the quantiles of the operator's
// reconcile durations. A histogram knows only the bucket of a value, so a quantile is a range.

// histogram is a Prometheus histogram: the number of values up to each bound, in ascending order. The last bound is
// infinite.
type histogram []bucket

type bucket struct{ bound, count float64 }

// parseSample splits a line in Prometheus' text format into the series name (with labels) and the value.
func parseSample(line string) (name string, value float64, ok bool) {
	name, text, ok := strings.Cut(strings.TrimSpace(line), "} ")
	if !ok || strings.HasPrefix(line, "#") {
		return "", 0, false
	}
	value, err := strconv.ParseFloat(text, 64)
	return name + "}", value, err == nil
}

// parseHistogram adds up all series of a histogram. The result is empty if there is no observation yet.
func parseHistogram(text, name string) (histogram, error) {
	var h histogram
	for line := range strings.Lines(text) {
		series, value, ok := parseSample(line)
		if !ok || !strings.HasPrefix(series, name+"_bucket{") {
			continue
		}

		_, end, _ := strings.Cut(series, `le="`)
		end, _, _ = strings.Cut(end, `"`)
		bound, err := strconv.ParseFloat(end, 64)
		if err != nil {
			return nil, fmt.Errorf("the metric %q has no bound: %w", line, err)
		}

		at, found := slices.BinarySearchFunc(h, bound, func(b bucket, bound float64) int {
			return cmp.Compare(b.bound, bound)
		})
		if !found {
			h = slices.Insert(h, at, bucket{bound: bound})
		}

		h[at].count += value
	}
	return h, nil
}

// since returns the observations after an earlier histogram, which has the same bounds or is empty.
func (h histogram) since(earlier histogram) histogram {
	now := slices.Clone(h)
	for i := range earlier {
		now[i].count -= earlier[i].count
	}
	return now
}

func (h histogram) count() float64 {
	if len(h) == 0 {
		return 0
	}
	return h[len(h)-1].count
}

// bucketOf returns the index of the bucket that contains the quantile q, or -1 if the histogram is empty.
func (h histogram) bucketOf(q float64) int {
	if h.count() == 0 {
		return -1
	}
	return slices.IndexFunc(h, func(b bucket) bool { return b.count >= q*h.count() })
}

// quantile returns the upper bound of the quantile's bucket: the exact value is not higher.
func (h histogram) quantile(q float64) float64 {
	i := h.bucketOf(q)
	if i < 0 {
		return 0
	}
	return h[i].bound
}

// quantileLowerBound returns the lower bound of the quantile's bucket.
func (h histogram) quantileLowerBound(q float64) float64 {
	i := h.bucketOf(q)
	if i < 1 {
		return 0
	}
	return h[i-1].bound
}

// exactQuantile returns the quantile of unsorted values, 0 if there are none.
func exactQuantile(values []float64, q float64) float64 {
	if len(values) == 0 {
		return 0
	}
	rising := slices.Sorted(slices.Values(values))
	return rising[max(0, int(math.Ceil(q*float64(len(rising))))-1)]
}

// TestQuantiles compares quantiles from Prometheus' text format with the quantiles of the sorted values.
func TestQuantiles(t *testing.T) {
	seed := uint64(time.Now().UnixNano()) % 1_000_000
	rng := rand.New(rand.NewPCG(seed, 2))
	bounds := []float64{0.1, 0.2, 0.5, 1, math.Inf(1)}
	for range 300 {
		// A histogram is cumulative. The difference between two scrapes must describe only the late values.
		early, late := randomDurations(rng), randomDurations(rng)
		earlier, err := parseHistogram(formatHistogram(bounds, early), "reconcile_seconds")
		if err != nil {
			t.Fatal(err)
		}

		now, err := parseHistogram(formatHistogram(bounds, append(slices.Clone(early), late...)), "reconcile_seconds")
		if err != nil {
			t.Fatal(err)
		}

		h := now.since(earlier)
		if h.count() != float64(len(late)) {
			t.Fatalf("seed=%d: %v counted, want %d", seed, h.count(), len(late))
		}

		for _, q := range []float64{0.5, 0.99, 1} {
			if exact := exactQuantile(late, q); h.quantile(q) < exact || h.quantileLowerBound(q) >= exact {
				t.Fatalf("seed=%d: quantile %v of %v is reported as (%v, %v], want that range to contain %v",
					seed, q, late, h.quantileLowerBound(q), h.quantile(q), exact)
			}
		}
	}

	var empty histogram
	checkEqual(t, "count of an empty histogram", empty.count(), 0)
	checkEqual(t, "quantile of an empty histogram", empty.quantile(0.99), 0)
}

// randomDurations returns random durations, at least one.
func randomDurations(rng *rand.Rand) []float64 {
	all := make([]float64, 1+rng.IntN(300))
	for i := range all {
		all[i] = rng.ExpFloat64() / 4
	}
	return all
}

// formatHistogram formats a histogram in Prometheus' text format, together with lines of other metrics.
func formatHistogram(bounds, values []float64) string {
	text := "# TYPE reconcile_seconds histogram\nreconcile_seconds_sum{controller=\"a\"} 3\nother_bucket{le=\"0.1\"} " +
		"7\nplain 3\n"
	for _, bound := range bounds {
		n := 0
		for _, v := range values {
			if v <= bound {
				n++
			}
		}
		le := strconv.FormatFloat(bound, 'g', -1, 64)
		text += fmt.Sprintf("reconcile_seconds_bucket{controller=\"a\",le=%q} %d\n", le, n)
	}
	return text
}
