package kv

import (
	"encoding/binary"
	"hash/crc32"

	"raftsman.dev/node/raft/codec"
)

// StateHash is a running checksum of all writes and command outcomes, taken right after the entry at Index was applied.
// If two members have different sums at the same index, their states have diverged. The package doc defines the
// checksum.
type StateHash struct {
	Index uint64
	Sum   uint32
}

// hashOutcome adds a command's outcome to the state hash. If two members decide a command differently, their hashes
// thus differ at once, even if neither wrote anything. Responses are excluded, because only one member builds them.
func (m *meta) hashOutcome(scratch *[]byte, r *Result) {
	*scratch = append((*scratch)[:0], codec.Flags(r.Succeeded, r.Duplicate), byte(rejectionOf(r.Err)))
	*scratch = binary.AppendVarint(*scratch, int64(r.Revision))
	m.StateHash = crc32.Update(m.StateHash, crc32.MakeTable(crc32.Castagnoli), *scratch)
}

// TakeStateHashes returns the hash after each entry of the last Apply. After the store was opened or has installed a
// snapshot, it returns the hash of that state. Each hash is returned only once. Only the applying goroutine may call
// it.
func (s *Store) TakeStateHashes() []StateHash {
	hashes := s.stateHashes
	s.stateHashes = nil
	return hashes
}
