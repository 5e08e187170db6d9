package storage

import (
	"testing"

	"raftsman.dev/node/raft"
)

// The store must be empty, or have an applied index between the start of the log and the first lost entry.
func TestCheckStorePosition(t *testing.T) {
	log := raft.Restored{
		LogStart: raft.LogStart{Position: raft.Position{Index: 10, Term: 1}},
		Entries:  []raft.Entry{{Index: 11, Kind: raft.EntryCommand}, {Index: 12, Kind: raft.EntryLost}},
	}

	for applied, valid := range map[raft.Index]bool{
		0:  true,
		9:  false,
		10: true,
		11: true,
		12: false,
	} {
		if err := checkStorePosition(applied, log); (err == nil) != valid {
			t.Errorf("checkStorePosition with applied index %d = %v, want valid = %t", applied, err, valid)
		}
	}
}

// Only committed commands count toward the memory limit: here, the 10 bytes of entry 2.
func TestHeldBytesCountOnlyCommittedCommands(t *testing.T) {
	log := raft.Restored{
		Hard: raft.HardState{Commit: 2},
		Entries: []raft.Entry{
			{Index: 1, Kind: raft.EntryMembership, Payload: make([]byte, 100)},
			{Index: 2, Kind: raft.EntryCommand, Payload: make([]byte, 10)},
			{Index: 3, Kind: raft.EntryCommand, Payload: make([]byte, 100)},
		},
	}

	if err := checkHeldBytes(log, 10); err != nil {
		t.Errorf("10 committed bytes with a limit of 10: got %v, want no error", err)
	}
	if err := checkHeldBytes(log, 9); err == nil {
		t.Error("10 committed bytes with a limit of 9: got nil, want an error")
	}
}
