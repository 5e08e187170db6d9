package metrics

import (
	"slices"
	"sync/atomic"
	"time"
)

// Histogram counts durations in buckets. It is safe for concurrent use.
type Histogram struct {
	bounds []time.Duration
	counts []atomic.Uint64 // one count per bound, plus one for durations above the last bound
	sum    atomic.Int64
}

// NewHistogram returns a histogram whose buckets have the given inclusive upper bounds, in ascending order.
func NewHistogram(bounds []time.Duration) *Histogram {
	return &Histogram{bounds: bounds, counts: make([]atomic.Uint64, len(bounds)+1)}
}

// Doubling returns n bucket bounds that start at first and double each time.
func Doubling(first time.Duration, n int) []time.Duration {
	bounds := make([]time.Duration, n)
	for i := range bounds {
		bounds[i] = first << i
	}
	return bounds
}

// DiskBounds returns the bucket bounds for disk operations: etcd's bounds of 1 ms to 8 s, plus three smaller bounds for
// fast disks.
func DiskBounds() []time.Duration { return Doubling(time.Millisecond/8, 17) }

// Observe counts one duration.
func (h *Histogram) Observe(d time.Duration) {
	bucket, _ := slices.BinarySearch(h.bounds, d)
	h.counts[bucket].Add(1)
	h.sum.Add(int64(d))
}

// Sum returns the sum of all durations.
func (h *Histogram) Sum() time.Duration { return time.Duration(h.sum.Load()) }

// Bucket is the number of observed durations that are less than or equal to Bound.
type Bucket struct {
	Bound time.Duration
	Count uint64
}

// Buckets returns the cumulative buckets, and the total number of observations, including those above the last bound.
func (h *Histogram) Buckets() (buckets []Bucket, total uint64) {
	buckets = make([]Bucket, len(h.bounds))
	for i, bound := range h.bounds {
		total += h.counts[i].Load()
		buckets[i] = Bucket{Bound: bound, Count: total}
	}
	return buckets, total + h.counts[len(h.bounds)].Load()
}

// Outcomes is a pair of histograms, for successful and for failed operations. It backs etcd's metrics that have the
// label "success". It is safe for concurrent use.
type Outcomes struct {
	succeeded *Histogram
	failed    *Histogram
}

// NewOutcomes returns a pair of histograms with the same bounds.
func NewOutcomes(bounds []time.Duration) Outcomes {
	return Outcomes{succeeded: NewHistogram(bounds), failed: NewHistogram(bounds)}
}

// Observe counts the duration of one operation.
func (o Outcomes) Observe(d time.Duration, success bool) {
	if success {
		o.succeeded.Observe(d)
	} else {
		o.failed.Observe(d)
	}
}

// Clock returns the current time. A nil Clock always returns the zero time, so all durations are 0.
type Clock func() time.Time

// Now returns the current time.
func (c Clock) Now() time.Time {
	if c == nil {
		return time.Time{}
	}
	return c()
}

// Since returns the time that has passed since t.
func (c Clock) Since(t time.Time) time.Duration { return c.Now().Sub(t) }
