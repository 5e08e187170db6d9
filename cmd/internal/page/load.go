package page

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"raftsman.dev/api/admin"
)

// This file computes the write throughput and latency charts from the per-second samples that the members report.

// load holds the merged samples of all members, keyed by Unix time in seconds.
type load map[int64]*second

// second holds the cluster-wide statistics for one second.
type second struct {
	commit uint64 // the highest commit index of any member
	writes histogram
}

// histogram counts requests by latency. It is a map because members of different versions may use different buckets.
type histogram map[bucket]uint64

// bucket is a range of latencies, in seconds.
type bucket struct{ from, to float64 }

// add merges one member's sample into l. bounds are the upper bounds of that member's latency buckets.
func (l load) add(sample admin.Sample, bounds []float64) {
	s := l[sample.Time.Unix()]
	if s == nil {
		s = &second{writes: histogram{}}
		l[sample.Time.Unix()] = s
	}
	s.commit = max(s.commit, sample.Commit)

	if len(bounds) == 0 || len(sample.Writes) != len(bounds)+1 {
		return
	}

	// The last bucket has no upper bound. As in Prometheus, its requests are counted at its lower bound.
	edges := slices.Concat([]float64{0}, bounds, bounds[len(bounds)-1:])
	for i, n := range sample.Writes {
		if n > 0 {
			s.writes[bucket{edges[i], edges[i+1]}] += n
		}
	}
}

func (l load) dropBefore(t time.Time) {
	maps.DeleteFunc(l, func(unix int64, _ *second) bool { return unix < t.Unix() })
}

// quantile returns the q-quantile of the latencies, interpolated within its bucket. It returns nil if h is empty.
func (h histogram) quantile(q float64) *float64 {
	// rank is the position of the wanted request among all requests, sorted by latency.
	var rank float64
	for _, n := range h {
		rank += q * float64(n)
	}

	ascending := func(a, b bucket) int { return cmp.Or(cmp.Compare(a.to, b.to), cmp.Compare(a.from, b.from)) }
	for _, b := range slices.SortedFunc(maps.Keys(h), ascending) {
		n := float64(h[b])
		if rank <= n {
			return new(b.from + (b.to-b.from)*rank/n)
		}
		rank -= n
	}
	return nil
}

// curves holds the chart data, with one value per interval of StepSeconds. The last interval ends at End. Unknown
// values are nil.
type curves struct {
	End         time.Time `json:"end"`
	StepSeconds int64     `json:"stepSeconds"`
	// Writes is the number of committed entries per second. Median and P99 are write latencies in seconds.
	Writes []*float64 `json:"writes"`
	Median []*float64 `json:"median"`
	P99    []*float64 `json:"p99"`
}

// zoom is the time scale of the charts: their total span and the length of one interval, in seconds.
type zoom struct{ span, step int64 }

// zoom returns the shortest scale that covers all samples, so that the charts of a new cluster are not mostly empty.
func (l load) zoom(now time.Time) zoom {
	oldest := now.Unix()
	for unix := range l {
		oldest = min(oldest, unix)
	}

	for _, z := range []zoom{{60, 1}, {120, 1}, {300, 2}, {600, 5}} {
		if now.Unix()-oldest <= z.span {
			return z
		}
	}
	return zoom{int64(window.Seconds()), 5}
}

// curves returns the chart data up to now. The intervals are aligned to multiples of their length, so that their values
// do not change from one view to the next.
func (l load) curves(now time.Time) curves {
	z := l.zoom(now)
	end := (now.Unix() - 1) / z.step * z.step // the members may not have reported the last second yet
	c := curves{End: time.Unix(end, 0), StepSeconds: z.step}

	for from := end - z.span; from < end; from += z.step {
		writes := l.writes(from, from+z.step)
		c.Writes = append(c.Writes, l.commitRate(from, from+z.step))
		c.Median = append(c.Median, writes.quantile(0.5))
		c.P99 = append(c.P99, writes.quantile(0.99))
	}
	return c
}

// commitRate returns the number of entries committed per second between two Unix times, or nil if it is unknown.
func (l load) commitRate(from, to int64) *float64 {
	first, last := l[from], l[to]
	if first == nil || last == nil || first.commit == 0 {
		return nil
	}

	// The highest commit index decreases if the member that had it stops reporting.
	committed := last.commit - min(first.commit, last.commit)
	return new(float64(committed) / float64(to-from))
}

// writes returns the latencies of the writes that completed in the interval (from, to].
func (l load) writes(from, to int64) histogram {
	sum := histogram{}
	for unix := from + 1; unix <= to; unix++ {
		if s := l[unix]; s != nil {
			for b, n := range s.writes {
				sum[b] += n
			}
		}
	}
	return sum
}
