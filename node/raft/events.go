package raft

import "fmt"

// RoleChanged reports a new role, term or leader of the member. Reason is set when a leader steps down.
type RoleChanged struct {
	Role   Role
	Term   Term
	Leader MemberID
	Reason string
}

// String is stable: golden scripts print it.
func (e RoleChanged) String() string {
	s := fmt.Sprintf("%s in term %d", e.Role, e.Term)
	if e.Leader != 0 {
		s += fmt.Sprintf(", leader %v", e.Leader)
	}
	if e.Reason != "" {
		s += ": " + e.Reason
	}
	return s
}

// LeaderStopped reports that the process of the member's leader seems to have ended, see Core.PeerStopped.
type LeaderStopped struct{ Leader MemberID }

// String is stable: golden scripts print it.
func (e LeaderStopped) String() string { return fmt.Sprintf("leader %v has stopped", e.Leader) }

// TransferRequested is the reason of a transfer that Core.Transfer has started.
const TransferRequested = "requested"

// TransferStarted reports that a leader has started to transfer leadership.
type TransferStarted struct {
	To     MemberID
	Reason string
}

// String is stable: golden scripts print it.
func (e TransferStarted) String() string {
	return fmt.Sprintf("transfers leadership to %v: %s", e.To, e.Reason)
}

// ConfigChanged reports that another membership is in force.
type ConfigChanged struct {
	Index      Index
	Membership Membership
}

// String is stable: golden scripts print it.
func (e ConfigChanged) String() string {
	kind := "membership"
	if e.Membership.Joint() {
		kind = "joint membership"
	}
	return fmt.Sprintf("%s of index %d: %v", kind, e.Index, e.Membership)
}

// CommittedConflict reports that the leader has another entry at an index where this member's log has a committed
// entry. One of the two disks was restored to an older state. The member rejects the append.
type CommittedConflict struct {
	Leader MemberID
	Index  Index
	Term   Term   // of the leader's entry
	Sum    uint32 // of the leader's entry if both have the same term, else 0
}

// String is stable: golden scripts print it.
func (e CommittedConflict) String() string {
	return fmt.Sprintf("leader %v has a conflicting entry at the committed index %d", e.Leader, e.Index)
}

// EntriesLost reports lost entries in the member's log: only their index, term and checksum are known.
type EntriesLost struct {
	Count       int
	First, Last Index
}

// String is stable: golden scripts print it.
func (e EntriesLost) String() string {
	return fmt.Sprintf("has lost %d entries between %d and %d", e.Count, e.First, e.Last)
}

// EntriesRepaired reports that the content of lost entries is durable again. Left is the number of entries that are
// still lost.
type EntriesRepaired struct {
	Count, Left int
}

// String is stable: golden scripts print it.
func (e EntriesRepaired) String() string {
	return fmt.Sprintf("has repaired %d entries, %d are still lost", e.Count, e.Left)
}

// String lists the members with their suffrages, for events and golden tests.
func (m Membership) String() string {
	var members []string
	for _, x := range m.Members {
		members = append(members, fmt.Sprintf("%v:%v", x.ID, x.Suffrage))
	}
	return fmt.Sprint(members)
}

// String returns the name of the suffrage.
func (s Suffrage) String() string {
	if s < SuffrageLearner || s > SuffrageOutgoing {
		return fmt.Sprintf("suffrage %d", uint8(s))
	}
	return [...]string{
		SuffrageLearner:  "learner",
		SuffrageVoter:    "voter",
		SuffrageIncoming: "incoming",
		SuffrageOutgoing: "outgoing",
	}[s]
}
