package raft

import "fmt"

const (
	// MaxTermJump is by how much the term of a peer may exceed this member's term without further evidence. It keeps a
	// single message from using up the terms. The transport has larger jumps confirmed (ReportTerm).
	MaxTermJump = 1 << 20
	// maxCounter bounds indexes and terms from peers, so that sums of them cannot overflow. No cluster reaches it.
	maxCounter = 1 << 62
)

// Check returns an error that matches ErrMalformed if no member sends such a message, whatever its state.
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
// unreadable membership or a term above its own could not start again: New rejects such a log.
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

// isPossibleSnapshot reports whether a member of this cluster can have such a state. A member that is more than
// MaxTermJump terms behind learns the term from a message first.
func (c *Core) isPossibleSnapshot(start LogStart) bool {
	at := start.Position
	possibleTerm := at.Term != 0 && at.Term <= c.hard.Term+MaxTermJump
	possibleMembership := start.Config <= at.Index && start.Membership.hasVoters()
	return at.Index < maxCounter && possibleTerm && possibleMembership
}
