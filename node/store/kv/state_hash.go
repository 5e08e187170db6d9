package kv

import (
	"encoding/binary"
	"hash/crc32"

	"raftsman.dev/node/raft/codec"
)

// StateHash is the checksum of all writes and outcomes (see the package doc) right after the entry at Index was
// applied. If two members differ in it at the same index, their states have diverged.
type StateHash struct {
	Index uint64
	Sum   uint32
}

// hashOutcome adds to the state hash how a command has ended. Members that answer a command differently then differ at
// once, also if neither has written anything. Responses are left out, because only one member builds them.
func (m *meta) hashOutcome(scratch *[]byte, r *Result) {
	*scratch = append((*scratch)[:0], codec.Flags(r.Succeeded, r.Duplicate), byte(rejectionOf(r.Err)))
	*scratch = binary.AppendVarint(*scratch, int64(r.Revision))
	m.StateHash = crc32.Update(m.StateHash, crc32.MakeTable(crc32.Castagnoli), *scratch)
}

// TakeStateHashes returns a hash for each entry of the last Apply, or the hash of the state at which the store was
// opened or to which it has switched. Only the applying goroutine may call it.
func (s *Store) TakeStateHashes() []StateHash {
	hashes := s.stateHashes
	s.stateHashes = nil
	return hashes
}
