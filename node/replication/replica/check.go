package replica

import (
	"fmt"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/version"
)

// CheckMessage returns an error if no member sends such a message. The error matches raft.ErrMalformed or
// kv.ErrMalformed. Every message must pass it before Replica.Receive: a command in the log that does not decode would
// stop every member at every start. It needs no state, so that it can run on the goroutine that reads the connection.
//
// It also rejects the commands of a cluster version that this member does not support, with a version.UnsupportedError.
func CheckMessage(m *raft.Message, supported version.Range) error {
	if err := m.Check(); err != nil {
		return err
	}

	switch b := m.Body.(type) {
	case raft.Append:
		return checkCommands(b.Entries, supported)
	case raft.RepairReply:
		return checkCommands(b.Entries, supported)
	case raft.Forward:
		return checkForwarded(m, b.Proposals, supported)
	case raft.ForwardRefused:
		for _, ref := range b.Refs {
			// Replica.answer goes by the range of a ref, and would refuse a read or a membership change.
			if ref >= firstReadRef {
				return fmt.Errorf("refusal of %d, which is not a proposal: %w", ref, raft.ErrMalformed)
			}
		}
	}
	return nil
}

// checkForwarded verifies that the proposals of a message are commands of its sender.
func checkForwarded(m *raft.Message, proposals []raft.Proposal, supported version.Range) error {
	var commands command.Checker
	for i := range proposals {
		id, err := commands.Check(proposals[i].Payload, supported)
		if err != nil {
			return fmt.Errorf("forwarded proposal: %w", err)
		}

		// After a command with a later incarnation, the store would drop the commands of that origin as duplicates.
		if id.Origin != uint64(m.From) || id.Incarnation != uint64(m.FromIncarnation) {
			return fmt.Errorf("forwarded proposal is of another member or incarnation than its sender: %w", raft.ErrMalformed)
		}
	}
	return nil
}

func checkCommands(entries []raft.Entry, supported version.Range) error {
	var commands command.Checker
	for i := range entries {
		if e := &entries[i]; e.Kind == raft.EntryCommand {
			if _, err := commands.Check(e.Payload, supported); err != nil {
				return fmt.Errorf("entry %v: %w", e.Position(), err)
			}
		}
	}
	return nil
}

// MessageRejected is the event for a message that is impossible in the core's state. Its connection must be closed.
type MessageRejected struct {
	From   raft.MemberID
	Reason error
}

// String implements raft.Event.
func (e MessageRejected) String() string {
	return fmt.Sprintf("rejects a message of %v: %v", e.From, e.Reason)
}

// Answer answers the question of another member: see raft.Core.Answer.
func (r *Replica) Answer(from raft.MemberID, q raft.Question) raft.Answer {
	return r.core.Answer(from, q)
}

// ClearDivergence reports that a quorum has the same state as this member.
func (r *Replica) ClearDivergence() { r.core.ClearDivergence() }
