package raft

import "fmt"

// RoleChanged reports a change in the member's role, term or leader. Reason is set when a leader steps down.
type RoleChanged struct {
	Role   Role
	Term   Term
	Leader MemberID
	Reason string
}

// String describes the event. Golden tests depend on the exact text.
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

// LeaderStopped reports that the leader's process appears to have exited. See Core.PeerStopped.
type LeaderStopped struct{ Leader MemberID }

// String describes the event. Golden tests depend on the exact text.
func (e LeaderStopped) String() string { return fmt.Sprintf("leader %v has stopped", e.Leader) }

// TransferRequested is the TransferStarted.Reason for transfers that were requested through Core.Transfer.
const TransferRequested = "requested"

// TransferStarted reports that a leader has started to transfer leadership.
type TransferStarted struct {
	To     MemberID
	Reason string
}

// String describes the event. Golden tests depend on the exact text.
func (e TransferStarted) String() string {
	return fmt.Sprintf("transfers leadership to %v: %s", e.To, e.Reason)
}

// ConfigChanged reports that a different membership has taken effect. Index is the log index of that membership.
type ConfigChanged struct {
	Index      Index
	Membership Membership
}

// String describes the event. Golden tests depend on the exact text.
func (e ConfigChanged) String() string {
	kind := "membership"
	if e.Membership.Joint() {
		kind = "joint membership"
	}
	return fmt.Sprintf("%s of index %d: %v", kind, e.Index, e.Membership)
}

// CommittedConflict reports that the leader sent an entry that conflicts with a committed entry in this member's log.
// This can only happen if one of the two disks was restored to an older state. The member rejects the append.
type CommittedConflict struct {
	Leader MemberID
	Index  Index
	Term   Term   // term of the leader's entry
	Sum    uint32 // checksum of the leader's entry if both entries have the same term, otherwise 0
}

// String describes the event. Golden tests depend on the exact text.
func (e CommittedConflict) String() string {
	return fmt.Sprintf("leader %v has a conflicting entry at the committed index %d", e.Leader, e.Index)
}

// EntriesLost reports entries in the member's log whose content is damaged. Only their index, term and checksum are
// known.
type EntriesLost struct {
	Count       int
	First, Last Index
}

// String describes the event. Golden tests depend on the exact text.
func (e EntriesLost) String() string {
	return fmt.Sprintf("has lost %d entries between %d and %d", e.Count, e.First, e.Last)
}

// EntriesRepaired reports that the content of lost entries is durable again. Left is the number of entries that are
// still lost.
type EntriesRepaired struct {
	Count, Left int
}

// String describes the event. Golden tests depend on the exact text.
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
