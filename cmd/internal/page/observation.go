package page

import (
	"maps"
	"slices"
	"time"

	"raftsman.dev/api/admin"
)

const (
	// window is how far the timeline and the curves reach into the past.
	window = 15 * time.Minute
	// answerLifetime is how long an answer describes the present.
	answerLifetime = 2500 * time.Millisecond
	// maxEvents bounds the events that are kept of each member.
	maxEvents = 1000
	// maxSkew is the difference between a member's clock and this machine's from which on times are corrected. A
	// smaller one cannot be told from the delay of an answer.
	maxSkew = 2 * time.Second
)

// observation is everything that the source and the members have reported.
type observation struct {
	cluster     Cluster
	sourceError error
	reports     map[string]*report // by name; one for each member of cluster
	trace       *trace             // the newest one
	load        load
	// archives says that the last leader has reported an archive. Followers do not report it.
	archives bool
}

// report is what one member has reported.
type report struct {
	activity admin.Activity // the last one
	received time.Time      // of activity; zero before the first answer
	err      error          // of the last request
	// events outlive the member's process. Their times are on this machine's clock.
	events []admin.Event
}

func newObservation() *observation {
	return &observation{reports: map[string]*report{}, load: load{}}
}

// setCluster takes the result of the Source.
func (o *observation) setCluster(cluster Cluster, err error) {
	o.sourceError = err
	if err != nil {
		return
	}

	o.cluster = cluster
	for _, member := range cluster.Members {
		if o.reports[member.Name] == nil {
			o.reports[member.Name] = &report{}
		}
	}
}

// add takes a member's answer.
func (o *observation) add(a answer) {
	r := o.reports[a.name]
	r.err = a.err
	if a.err != nil {
		return
	}

	before, now := r.activity.Status.ClusterID, a.activity.Status.ClusterID
	if before != "" && now != "" && before != now {
		r.events = nil // their terms and indexes mean nothing in the new cluster
	}

	r.activity = a.activity
	r.received = a.received
	if a.activity.Status.Role == admin.RoleLeader {
		o.archives = a.activity.Status.Archive != nil
	}

	skew := clockSkew(a)
	for _, event := range a.activity.Events {
		event.Time = event.Time.Add(skew)
		r.events = append(r.events, event)
	}
	r.events = r.events[max(0, len(r.events)-maxEvents):]

	for _, sample := range a.activity.Samples {
		sample.Time = sample.Time.Add(skew)
		o.load.add(sample, a.activity.LatencyBounds)
	}
	o.load.dropBefore(a.received.Add(-window))

	if a.activity.Trace != nil {
		t := &trace{Trace: *a.activity.Trace, Leader: a.name}
		t.Proposed = t.Proposed.Add(skew)
		if o.trace == nil || t.Proposed.After(o.trace.Proposed) {
			o.trace = t
		}
	}
}

// clockSkew returns what must be added to a member's times to get this machine's.
func clockSkew(a answer) time.Duration {
	skew := a.received.Sub(a.activity.Time)
	if skew.Abs() < maxSkew {
		return 0
	}
	return skew.Round(time.Second)
}

// reporters returns the names of all members that were ever asked, including those that have left the cluster.
func (o *observation) reporters() []string { return slices.Sorted(maps.Keys(o.reports)) }

// isHalted reports whether the caller knows that the member's process does not run.
func (m Member) isHalted() bool { return m.Process == ProcessFrozen || m.Process == ProcessStopped }

// trace is a traced entry with the leader that has traced it.
type trace struct {
	admin.Trace
	Leader string `json:"leader"`
}
