package main

import (
	"math"
	"slices"
	"time"
)

// known returns the sorted values without NaN.
func known[F ~float64](values []F) []F {
	kept := slices.DeleteFunc(slices.Clone(values), func(v F) bool { return math.IsNaN(float64(v)) })
	slices.Sort(kept)
	return kept
}

// median returns the median of the values, or NaN if there is none. It ignores NaN values.
func median[F ~float64](values []F) F {
	sorted := known(values)
	n := len(sorted)
	if n == 0 {
		return F(math.NaN())
	}
	return (sorted[(n-1)/2] + sorted[n/2]) / 2
}

// percentile returns the p-quantile (0 to 1) of the sorted latencies by the nearest-rank method, or 0 if there is none.
func percentile(sorted []time.Duration, p float64) time.Duration {
	if len(sorted) == 0 {
		return 0
	}
	rank := int(math.Ceil(p * float64(len(sorted))))
	return sorted[min(max(rank, 1), len(sorted))-1]
}

// ratio returns a/b, or NaN if b is 0.
func ratio[N ~int64 | ~float64](a, b N) float64 {
	if b == 0 {
		return math.NaN()
	}
	return float64(a) / float64(b)
}

// ratios returns the ratio of the i-th run of a to the i-th run of b. It ignores runs without a partner.
func ratios(a, b []number) []number {
	out := make([]number, min(len(a), len(b)))
	for i := range out {
		out[i] = number(ratio(a[i], b[i]))
	}
	return out
}
