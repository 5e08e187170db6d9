package replica

import (
	"fmt"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/version"
)

// CheckMessage returns an error if no correct member could have sent m. The error matches raft.ErrMalformed or
// kv.ErrMalformed. Every message must pass this check before Replica.Receive, because an undecodable command in the log
// would stop every member at every start. The check is stateless, so that it can run on the goroutine that reads the
// connection.
//
// CheckMessage also returns a version.UnsupportedError for a command with a cluster version that this member does not
// support.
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
			// A ref matches an answer to its request. Proposals use the refs below firstReadRef, and reads and
			// membership changes use those above, so refusing a higher ref would fail an unrelated read or membership
			// change.
			if ref >= firstReadRef {
				return fmt.Errorf("refusal of %d, which is not a proposal: %w", ref, raft.ErrMalformed)
			}
		}
	}
	return nil
}

// checkForwarded verifies that the forwarded proposals in m are valid commands that originate from m's sender.
func checkForwarded(m *raft.Message, proposals []raft.Proposal, supported version.Range) error {
	var commands command.Checker
	for i := range proposals {
		id, err := commands.Check(proposals[i].Payload, supported)
		if err != nil {
			return fmt.Errorf("forwarded proposal: %w", err)
		}

		// A command that falsely carried a later incarnation would make the store drop that member's real commands as
		// duplicates.
		if id.Origin != uint64(m.From) || id.Incarnation != uint64(m.FromIncarnation) {
			return fmt.Errorf("forwarded proposal is of another member or incarnation than its sender: %w",
				raft.ErrMalformed)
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

// MessageRejected is the event for a message that is invalid in the Raft core's current state. The connection that
// delivered it must be closed.
type MessageRejected struct {
	From   raft.MemberID
	Reason error
}

// String implements raft.Event.
func (e MessageRejected) String() string {
	return fmt.Sprintf("rejects a message of %v: %v", e.From, e.Reason)
}
