package page

import (
	"maps"
	"slices"
	"time"

	"raftsman.dev/api/admin"
)

const (
	// window is how much history the timeline and the charts show.
	window = 15 * time.Minute
	// answerLifetime is how long a member's response is considered current.
	answerLifetime = 2500 * time.Millisecond
	// maxEvents is the maximum number of events that are kept per member.
	maxEvents = 1000
	// maxSkew is the smallest clock skew between a member and this machine for which timestamps are corrected. A
	// smaller skew cannot be distinguished from response latency.
	maxSkew = 2 * time.Second
	// maxSampleGap is the longest time between two samples of a running member, which rounds their times to seconds.
	maxSampleGap = 2 * time.Second
)

// observation accumulates everything that the Source and the members have reported. Views are computed from it.
type observation struct {
	cluster     Cluster
	sourceError error
	reports     map[string]*report // by member name; has an entry for every member of cluster
	trace       *trace             // the most recent trace
	load        load
	// archives is set if the last leader reported a backup archive. Followers do not report the archive.
	archives bool
}

// report holds the data received from one member.
type report struct {
	activity admin.Activity // the last successful response
	received time.Time      // when activity was received; zero before the first response
	err      error          // the error from the last request
	// hasLeft is set if the Source has omitted the member since its last response, which is then no longer current.
	hasLeft bool
	// events are kept across restarts of the member. Their times are converted to this machine's clock.
	events []admin.Event
	// sampled is the time of the member's last sample. resumed lists the samples that followed a gap, in which the
	// member's process did not run.
	sampled time.Time
	resumed []time.Time
}

// addSampleTime records that the member has taken a sample at this time.
func (r *report) addSampleTime(at time.Time) {
	if !r.sampled.IsZero() && at.Sub(r.sampled) > maxSampleGap {
		r.resumed = append(r.resumed, at)
		r.resumed = r.resumed[max(0, len(r.resumed)-maxEvents):]
	}
	r.sampled = at
}

// hasResumed reports whether the member's process has resumed after a pause at about the time from from to to.
func (r *report) hasResumed(from, to time.Time) bool {
	return slices.ContainsFunc(r.resumed, func(at time.Time) bool {
		return at.After(from.Add(-maxSampleGap)) && at.Before(to.Add(maxSampleGap))
	})
}

func newObservation() *observation {
	return &observation{reports: map[string]*report{}, load: load{}}
}

// setCluster records the result of calling the Source. After an error, the previous cluster is kept.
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

	for name, r := range o.reports {
		if !slices.ContainsFunc(cluster.Members, func(m Member) bool { return m.Name == name }) {
			r.hasLeft = true
		}
	}
}

// add merges a member's response into the observation.
func (o *observation) add(a answer) {
	r := o.reports[a.name]
	r.err = a.err
	if a.err != nil {
		return
	}

	before, now := r.activity.Status.ClusterID, a.activity.Status.ClusterID
	if before != "" && now != "" && before != now {
		r.events = nil // terms and indexes from the old cluster are meaningless now
	}

	r.activity = a.activity
	r.received = a.received
	r.hasLeft = false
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
		r.addSampleTime(sample.Time)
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

// clockSkew returns the offset that converts the member's timestamps to this machine's clock.
func clockSkew(a answer) time.Duration {
	skew := a.received.Sub(a.activity.Time)
	if skew.Abs() < maxSkew {
		return 0
	}
	return skew.Round(time.Second)
}

// reporters returns the sorted names of all members ever seen, including those that have left the cluster.
func (o *observation) reporters() []string { return slices.Sorted(maps.Keys(o.reports)) }

// isHalted reports whether the member's process is known to be frozen or stopped.
func (m Member) isHalted() bool { return m.Process == ProcessFrozen || m.Process == ProcessStopped }

// trace is the timing of one log entry from proposal to apply, together with the leader that recorded it.
type trace struct {
	admin.Trace
	Leader string `json:"leader"`
}
