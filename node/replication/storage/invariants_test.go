package storage

import (
	"testing"

	"raftsman.dev/node/raft"
)

func TestPositionsOfTheStore(t *testing.T) {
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
			t.Errorf("with the store at index %d: %v", applied, err)
		}
	}
}
