package admin

// Unhealthy says why a member is not healthy. A member is healthy if its linearizable reads and the writes to its log
// complete within three election timeouts. The member measures that itself, and everything that reports or acts on
// health uses this result.
//
// Health is not readiness. If all members are slow, all are unhealthy, but they stay ready while they serve requests.
type Unhealthy struct {
	Cause Cause `json:"cause"`
	// Message completes the sentence "NAME is unhealthy: ...". It has no figures that change while the cause lasts.
	Message string `json:"message"`
	// SendsClientsAway says that the member makes its clients use other members.
	SendsClientsAway bool `json:"sendsClientsAway,omitempty"`
}

// Cause is the step at which an unhealthy member fails.
type Cause string

const (
	CauseStarting Cause = "Starting" // it has just started, and has not completed a read yet
	CauseDisk     Cause = "Disk"     // writes to its log do not complete in time
	CauseDiskFull Cause = "DiskFull" // it falls behind for lack of disk space, but still votes
	CauseNoLeader Cause = "NoLeader" // it knows no leader
	CauseNetwork  Cause = "Network"  // it knows a leader, but gets no confirmation of its reads in time
	CauseLagging  Cause = "Lagging"  // it does not receive or apply the committed entries in time
	CauseStore    Cause = "Store"    // its store is being rebuilt, or differs from the majority's
)

// Slow reports whether a member is unhealthy, but still serves clients.
func (s *Status) Slow() bool { return s.Unhealthy != nil && s.Ready }

// DiskFails reports whether a member serves no clients because it cannot write its log in time.
func (s *Status) DiskFails() bool {
	return s.Unhealthy != nil && s.Unhealthy.Cause == CauseDisk && !s.Ready
}
