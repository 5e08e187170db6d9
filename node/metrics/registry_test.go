package metrics_test

import (
	"maps"
	"testing"
	"time"

	"raftsman.dev/node/metrics"
	"raftsman.dev/node/metrics/metricstest"
)

// TestHistogram checks that bounds are inclusive, buckets are cumulative, and the metric's name determines the unit.
func TestHistogram(t *testing.T) {
	h := metrics.NewHistogram(metrics.Doubling(250*time.Millisecond, 2))
	for _, d := range []time.Duration{250 * time.Millisecond, 375 * time.Millisecond, 2 * time.Second} {
		h.Observe(d)
	}

	r := metrics.NewRegistry()
	r.Histogram("a_seconds", "A.", h)
	r.Histogram("b_milliseconds", "B.", h)

	want := map[string]float64{
		`a_seconds_bucket{le="0.25"}`:      1,
		`a_seconds_bucket{le="0.5"}`:       2,
		`a_seconds_bucket{le="+Inf"}`:      3,
		`a_seconds_sum`:                    2.625,
		`a_seconds_count`:                  3,
		`b_milliseconds_bucket{le="250"}`:  1,
		`b_milliseconds_bucket{le="500"}`:  2,
		`b_milliseconds_bucket{le="+Inf"}`: 3,
		`b_milliseconds_sum`:               2625,
		`b_milliseconds_count`:             3,
	}
	if got := metricstest.Scrape(t, r); !maps.Equal(got, want) {
		t.Errorf("scraped series = %v, want %v", got, want)
	}
}

func TestAbsentMetricIsDeclared(t *testing.T) {
	r := metrics.NewRegistry()
	r.Register(metrics.Metric{Name: "a", Type: metrics.TypeGauge, Help: "A."}, func(metrics.Series) {})

	if got := metricstest.Scrape(t, r); len(got) != 0 {
		t.Errorf("scraped series = %v, want none", got)
	}
	if got := r.Declared(); len(got) != 1 || got[0].Name != "a" {
		t.Errorf("Declared = %v, want only metric a", got)
	}
}
