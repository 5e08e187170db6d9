package admin

import "time"

// Activity is a member's status with its recent history. It contains no keys and no values. All times are read from
// the member's clock.
type Activity struct {
	Status Status `json:"status"`
	// Time is when the member answered.
	Time time.Time `json:"time"`
	// LeaderContact says that this member follows a leader, and has received a message from it within the last three
	// heartbeat intervals.
	LeaderContact bool `json:"leaderContact,omitempty"`

	// Events and Samples are those after ActivityOptions.After, oldest first. A member keeps its last 1,000 events and
	// 15 minutes of samples, in memory.
	Events  []Event  `json:"events,omitempty"`
	Samples []Sample `json:"samples,omitempty"`
	// Cursor is the value for ActivityOptions.After in the next request. Its content is opaque.
	Cursor string `json:"cursor,omitempty"`
	// LatencyBounds are the upper bounds of the buckets of Sample.Writes, in seconds, ascending.
	LatencyBounds []float64 `json:"latencyBounds,omitempty"`

	// Trace is the last entry that this member has traced as leader; nil if there is none.
	Trace *Trace `json:"trace,omitempty"`
}

// ActivityOptions select what an Activity contains.
type ActivityOptions struct {
	// After is the Cursor of an earlier Activity. If it is empty, or the member has restarted since, the member returns
	// all events and samples that it has.
	After string
	// Trace makes a leader trace the next entry that it appends within a few seconds. A later Activity has the result.
	// A member traces at most two entries per second, however many clients ask.
	Trace bool
}

// EventKind says what an Event reports, and which of its fields are set. Clients ignore kinds that they do not know.
type EventKind string

const (
	// EventStarted: the process has started.
	EventStarted EventKind = "started"
	// EventTimeout: the election timeout has passed or the leader has stopped, and the member starts a pre-vote. Peer
	// is the leader that it last followed, if any. Silence, Disconnected and Stopped describe that leader.
	EventTimeout EventKind = "timeout"
	// EventCampaign: the member is a candidate in Term. Peer is set if that leader has transferred leadership to it.
	EventCampaign EventKind = "campaign"
	// EventVote: this candidate has received Peer's answer in Term, see Granted.
	EventVote EventKind = "vote"
	// EventElected: the member leads Term. Members is the membership that has elected it.
	EventElected EventKind = "elected"
	// EventFollowing: the member follows Peer, the leader of Term.
	EventFollowing EventKind = "following"
	// EventTransfer: this leader starts to transfer leadership to Peer, for Reason.
	EventTransfer EventKind = "transfer"
	// EventStepDown: the member no longer leads Term, for Reason.
	EventStepDown EventKind = "stepDown"
	// EventMembership: this voter has appended the configuration Members at Index. Previous is the one before it.
	EventMembership EventKind = "membership"
)

// Event is a step of an election, or a change of the membership, as one member has seen it. Peer is a name, or an ID if
// the name is unknown.
type Event struct {
	Time time.Time `json:"time"`
	Kind EventKind `json:"kind"`
	Term uint64    `json:"term,omitempty"`
	Peer string    `json:"peer,omitempty"`

	Reason  string `json:"reason,omitempty"`
	Granted bool   `json:"granted,omitempty"`
	// Silence is the time since the last message of the leader, in whole heartbeat intervals.
	Silence time.Duration `json:"silence,omitempty"`
	// Disconnected says that the connection to the leader has failed since its last message.
	Disconnected bool `json:"disconnected,omitempty"`
	// Stopped says that the leader has closed its connection and no longer answers: its process has ended.
	Stopped bool `json:"stopped,omitempty"`

	// Members and Previous have no addresses.
	Index    uint64   `json:"index,omitempty"`
	Members  []Member `json:"members,omitempty"`
	Previous []Member `json:"previous,omitempty"`
}

// Sample describes one second of a member.
type Sample struct {
	// Time is the end of the second.
	Time time.Time `json:"time"`
	// Commit is the commit index at Time.
	Commit uint64 `json:"commit"`
	// Writes counts the puts, deletes and transactions that this member has answered in this second, successfully or
	// not, by their latency. It has one more element than Activity.LatencyBounds, for slower requests. It is nil if
	// there were none.
	Writes []uint64 `json:"writes,omitempty"`
}

// Trace is the way of one log entry, as the leader has seen it. Durations count from Proposed; 0 means that the step
// had not happened when the trace ended. A trace ends after one second at the latest.
type Trace struct {
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`
	// Proposed is when the leader took the proposal, to append it to its log and send it to the other members.
	Proposed time.Time `json:"proposed"`
	// Copies has an element for each member, including the leader.
	Copies    []Copy        `json:"copies"`
	Committed time.Duration `json:"committed,omitempty"`
	Applied   time.Duration `json:"applied,omitempty"`
}

// Copy is one member's copy of a traced entry.
type Copy struct {
	Name     string   `json:"name"`
	Suffrage Suffrage `json:"suffrage"`
	// Durable is when the leader learned that the entry is on this member's disk.
	Durable time.Duration `json:"durable,omitempty"`
}
