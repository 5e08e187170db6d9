package page

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"raftsman.dev/api/admin"
)

// load holds the samples of all members, by the Unix time of their second.
type load map[int64]*second

// second is one second of the whole cluster.
type second struct {
	commit uint64 // the highest commit index
	writes histogram
}

// histogram counts requests by their latency. The buckets may differ between members of different versions.
type histogram map[bucket]uint64

// bucket is a range of latencies, in seconds.
type bucket struct{ from, to float64 }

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

	// The last bucket has no upper bound. As in Prometheus, its requests count as its lower bound.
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

// quantile returns the latency that the fraction q of the requests did not exceed, interpolated within its bucket. It
// returns nil without requests.
func (h histogram) quantile(q float64) *float64 {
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

// curves are the values of the charts, for intervals of equal length. The last interval ends at End. A value is nil
// where it is unknown.
type curves struct {
	End         time.Time `json:"end"`
	StepSeconds int64     `json:"stepSeconds"`
	// Writes are committed entries per second. Median and P99 are latencies of write requests, in seconds.
	Writes []*float64 `json:"writes"`
	Median []*float64 `json:"median"`
	P99    []*float64 `json:"p99"`
}

// zoom is the length of the curves and of their intervals, in seconds.
type zoom struct{ span, step int64 }

// zoom returns the shortest scale that holds all samples, so that the curves of a young cluster fill their charts.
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

// commitRate returns the entries per second that were committed between two times.
func (l load) commitRate(from, to int64) *float64 {
	first, last := l[from], l[to]
	if first == nil || last == nil || first.commit == 0 {
		return nil
	}

	// The highest index goes down if the member that had it stops reporting.
	committed := last.commit - min(first.commit, last.commit)
	return new(float64(committed) / float64(to-from))
}

// writes returns the write requests that were answered between two times.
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
