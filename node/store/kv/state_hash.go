package kv

// StateHash is the checksum of all writes (see the package doc) right after the entry at Index was applied. If two
// members differ in it at the same index, their states have diverged.
type StateHash struct {
	Index uint64
	Sum   uint32
}

// StateHashInterval is the default number of entries between two state hashes. They are computed at the multiples of
// it, regardless of the batches in which entries are applied. All members must use the same number, or they have no
// common hashes to compare.
const StateHashInterval = 1024

// recordStateHash records the state hash if one is due at the batch's index.
func (b *batch) recordStateHash() {
	if b.meta.Index%b.s.opts.StateHashInterval == 0 {
		b.stateHashes = append(b.stateHashes, StateHash{b.meta.Index, b.meta.StateHash})
	}
}

// TakeStateHashes returns the hashes since its last call, including the hash of the state at which the store was opened
// or to which it has switched. Only the applying goroutine may call it.
func (s *Store) TakeStateHashes() []StateHash {
	hashes := s.stateHashes
	s.stateHashes = nil
	return hashes
}
