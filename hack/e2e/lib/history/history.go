// Package history records the operations of clients in a run, with their times and outcomes. It checks that the history
// is linearizable and that no acknowledged write is lost, and finds the longest time without an acknowledgement.
//
// Every written value is unique, so that a read identifies the write that it returns.
package history

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// Kind is the type of an operation.
type Kind string

const (
	Put Kind = "put"
	Get Kind = "get"
)

// Outcome is the result of an operation as the client knows it.
type Outcome string

const (
	// OK: the operation was acknowledged.
	OK Outcome = "ok"
	// Failed: the operation was rejected and certainly had no effect.
	Failed Outcome = "failed"
	// Unknown: the operation may have taken effect, or may still do so at any later time.
	Unknown Outcome = "unknown"
)

// Operation is one request of one client. Start and End are relative to the start of the run, on a monotonic clock that
// all clients share.
type Operation struct {
	Client  int           `json:"c"`
	Kind    Kind          `json:"k"`
	Key     string        `json:"key"`
	Value   string        `json:"v,omitempty"` // written or read value; empty if a read found nothing
	Start   time.Duration `json:"s"`
	End     time.Duration `json:"e"`
	Outcome Outcome       `json:"o"`
	Error   string        `json:"err,omitempty"`
	// GaveUp is set on the last attempt of an operation that never succeeded. First is the start of its first attempt.
	// Every attempt is a separate Operation.
	GaveUp bool          `json:"g,omitempty"`
	First  time.Duration `json:"f,omitempty"`
	// Cluster and Revision come from the response to an acknowledged write.
	Cluster  uint64 `json:"id,omitempty"`
	Revision int64  `json:"rev,omitempty"`
}

// History contains all operations of a run in any order.
type History []Operation

// acknowledged returns the acknowledged writes, in the order in which the acknowledgements arrived.
func (h History) acknowledged() History {
	writes := slices.DeleteFunc(slices.Clone(h), func(o Operation) bool { return o.Kind != Put || o.Outcome != OK })
	slices.SortFunc(writes, func(a, b Operation) int { return cmp.Compare(a.End, b.End) })
	return writes
}

// acks returns the sorted times of all acknowledged writes.
func (h History) acks() []time.Duration {
	var at []time.Duration
	for _, o := range h.acknowledged() {
		at = append(at, o.End)
	}
	return at
}

// Period is a time in which all acknowledgements of writes came from one cluster.
type Period struct {
	Cluster  uint64
	From, To time.Duration // the first and the last acknowledgement
	Writes   int
}

// Periods returns the periods of the run in order. Two clusters that serve at the same time interrupt each other's
// periods, so there are more periods than changes of the serving cluster.
func (h History) Periods() []Period {
	var periods []Period
	for _, o := range h.acknowledged() {
		if len(periods) == 0 || periods[len(periods)-1].Cluster != o.Cluster {
			periods = append(periods, Period{Cluster: o.Cluster, From: o.End})
		}

		last := &periods[len(periods)-1]
		last.To = o.End
		last.Writes++
	}
	return periods
}

// Gap is a period without an acknowledged write.
type Gap struct{ From, To time.Duration }

// Length returns the duration of the gap.
func (g Gap) Length() time.Duration { return g.To - g.From }

// String returns the gap as text.
func (g Gap) String() string {
	return fmt.Sprintf("%v, from %v to %v of the run",
		g.Length().Round(time.Millisecond), g.From.Round(time.Millisecond), g.To.Round(time.Millisecond))
}

// Figures are the statistics of a run.
type Figures struct {
	Writes, Reads, Unknown, Failed int
	PerSecond                      float64 // acknowledged writes per second
	Gap                            Gap
}

// String returns the figures in one line.
func (f Figures) String() string {
	return fmt.Sprintf(
		"%d writes acknowledged (%.0f/s), %d reads, %d outcomes unknown, %d rejected, largest gap between acks %v",
		f.Writes, f.PerSecond, f.Reads, f.Unknown, f.Failed, f.Gap)
}

// Figures returns the statistics of a run that lasted until end.
func (h History) Figures(end time.Duration) Figures {
	f := Figures{Gap: h.Window(0, end, end, nil).Gap}
	for _, o := range h {
		switch {
		case o.Outcome == Failed:
			f.Failed++
		case o.Kind == Put && o.Outcome == OK:
			f.Writes++
		case o.Kind == Put:
			f.Unknown++
		case o.Outcome == OK:
			f.Reads++
		}
	}

	if end > 0 {
		f.PerSecond = float64(f.Writes) / end.Seconds()
	}
	return f
}
