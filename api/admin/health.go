package admin

// Unhealthy explains why a member is not healthy. A member is healthy if its linearizable reads and its log writes
// complete within three election timeouts. The member measures this itself, and every component that reports or acts on
// health uses that result.
//
// Health differs from readiness. For example, if all members are slow, all are unhealthy, but they stay ready as long
// as they serve requests.
type Unhealthy struct {
	Cause Cause `json:"cause"`
	// Message completes the sentence "NAME is unhealthy: ...". It contains no changing numbers, so it stays the same as
	// long as the cause lasts.
	Message string `json:"message"`
	// SendsClientsAway is set if the member is directing its clients to other members.
	SendsClientsAway bool `json:"sendsClientsAway,omitempty"`
}

// Cause classifies why a member is unhealthy.
type Cause string

const (
	CauseStarting Cause = "Starting" // the member has just started and has not completed a read yet
	CauseDisk     Cause = "Disk"     // log writes do not complete in time
	CauseDiskFull Cause = "DiskFull" // the member lags for lack of disk space, but still votes
	CauseNoLeader Cause = "NoLeader" // the member knows no leader
	CauseNetwork  Cause = "Network"  // the member has a leader, but its reads are not confirmed in time
	CauseLagging  Cause = "Lagging"  // committed entries are not received or applied in time
	CauseStore    Cause = "Store"    // the store is being rebuilt, or differs from the majority's
)

// Slow reports whether the member is unhealthy but still serves clients.
func (s *Status) Slow() bool { return s.Unhealthy != nil && s.Ready }

// DiskFails reports whether the member has stopped serving clients because its log writes are too slow.
func (s *Status) DiskFails() bool {
	return s.Unhealthy != nil && s.Unhealthy.Cause == CauseDisk && !s.Ready
}
