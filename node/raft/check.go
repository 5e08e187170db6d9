package raft

import "fmt"

const (
	// MaxTermJump is the largest amount by which a peer's term may exceed this member's term without confirmation. It
	// prevents a single bad message from exhausting the range of terms. The transport asks other members to confirm
	// larger jumps (see ReportTerm).
	MaxTermJump = 1 << 20
	// maxCounter is the upper bound for indexes and terms received from peers, so that arithmetic on them cannot
	// overflow. No real cluster reaches it.
	maxCounter = 1 << 62
)

// Check validates the message on its own, without regard to the receiver's state. It returns an error that matches
// ErrMalformed if no correct member could have sent the message.
func (m *Message) Check() error {
	valid := true
	switch b := m.Body.(type) {
	case Append:
		if err := checkAppend(b, m.Term); err != nil {
			return err
		}
		valid = b.Prev.Index < maxCounter
	case HeartbeatReply:
		valid = b.Delay >= 0 && b.Delay <= maxDelay
	case Forward:
		valid = len(b.Proposals) > 0
	case ForwardRefused:
		valid = b.Reason != NotRefused && b.Reason <= RefusedNoSpace
	case ReadReply:
		valid = b.Reason <= RefusedNoSpace
	case RepairRequest:
		valid = b.From != 0 && b.From <= b.To
	}

	if !valid || m.Term >= maxCounter {
		return fmt.Errorf("%T of member %v in term %d has a value out of range: %w",
			m.Body, m.From, m.Term, ErrMalformed)
	}

	return nil
}

// checkAppend validates the entries of an append before any of them reaches the log. A follower that stored a gap, an
// undecodable membership or a term above its own could not restart, because New rejects such a log.
func checkAppend(a Append, term Term) error {
	at := a.Prev
	for i := range a.Entries {
		e := &a.Entries[i]
		if e.Index != at.Index+1 || e.Term < max(at.Term, 1) {
			return fmt.Errorf("append: entry %v does not follow %v: %w", e.Position(), at, ErrMalformed)
		}
		if e.Lost() {
			return fmt.Errorf("append: entry %v has no content: %w", e.Position(), ErrMalformed)
		}

		if e.Kind == EntryMembership {
			m, err := DecodeMembership(e.Payload)
			if err != nil {
				return fmt.Errorf("append: entry %v: %w", e.Position(), err)
			}
			if !m.hasVoters() {
				return fmt.Errorf("append: entry %v is a membership without voters: %w", e.Position(), ErrMalformed)
			}
		}

		at = e.Position()
	}

	if at.Term > term {
		return fmt.Errorf("append: position %v is of a higher term than its leader's, %d: %w", at, term, ErrMalformed)
	}
	return nil
}

func (m Membership) hasVoters() bool {
	incoming, _ := m.Voters()
	return len(incoming) > 0
}

// isPossibleSnapshot reports whether the position and membership of a received snapshot are plausible for this cluster.
// A member that is more than MaxTermJump terms behind must first learn the new term from a message.
func (c *Core) isPossibleSnapshot(start LogStart) bool {
	at := start.Position
	possibleTerm := at.Term != 0 && at.Term <= c.hard.Term+MaxTermJump
	possibleMembership := start.Config <= at.Index && start.Membership.hasVoters()
	return at.Index < maxCounter && possibleTerm && possibleMembership
}
