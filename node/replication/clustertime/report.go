package clustertime

import (
	"fmt"
	"time"

	"github.com/go-logr/logr"

	"raftsman.dev/node/logging"
	"raftsman.dev/node/metrics"
)

// Problem describes what is wrong with the member's clock, or returns "".
func (r Reading) Problem() string {
	round := func(d time.Duration) time.Duration { return d.Abs().Round(100 * time.Millisecond) }
	switch {
	case r.Uncertainty > Tolerance:
		return fmt.Sprintf("the members' clocks differ by %v, and no majority agrees, so reverts and restores "+
			"by time may not work for the new writes: synchronize the clocks with NTP", round(r.Uncertainty))
	case r.Offset.Abs() <= Tolerance:
		return ""
	}

	direction := "ahead of"
	if r.Offset < 0 {
		direction = "behind"
	}
	return fmt.Sprintf("its clock is %v %s the other members' clocks, so it uses their time for writes and the "+
		"archive: synchronize it with NTP", round(r.Offset), direction)
}

// Reporter returns a function that logs when a problem with the clock begins, persists and ends. Call that function
// periodically, from one goroutine.
func (c *Clock) Reporter(log logr.Logger) func() {
	var fault logging.Fault
	return func() {
		r := c.Read()
		if problem := r.Problem(); problem != "" {
			fault.Report(log, "this member's clock differs from the other members' clocks", "error", problem)
		} else if r.IsMeasured {
			fault.Clear(log, "this member's clock agrees with the other members' clocks again")
		}
	}
}

// RegisterMetrics registers the metrics of the clock.
func (c *Clock) RegisterMetrics(r *metrics.Registry) {
	gauge := func(name, help string, read func(Reading) time.Duration) {
		r.Register(metrics.Metric{Name: name, Type: metrics.TypeGauge, Help: help}, func(s metrics.Series) {
			if reading := c.Read(); reading.IsMeasured {
				s.Value(read(reading).Seconds())
			}
		})
	}

	gauge("raftsman_clock_offset_seconds",
		"How far this member's clock is ahead of the majority's; negative if it is behind. "+
			"Absent until a majority of the voters' clocks is measured.",
		func(r Reading) time.Duration { return r.Offset })
	gauge("raftsman_clock_uncertainty_seconds",
		"How far the cluster's time may be wrong because no majority of the clocks agrees. "+
			"Above 1, this member records no times, for writes or for the archive.",
		func(r Reading) time.Duration { return r.Uncertainty })
}
