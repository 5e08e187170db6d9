package replica

import (
	"maps"
	"sync"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/store/command"
)

// revocations tracks the leases that are revoked by log entries which this member has not applied yet. Another member
// may already have applied and acknowledged such a revocation, so the leader must not renew those leases. The leader
// can safely renew all other leases, no matter how far its applier lags.
type revocations struct {
	mu      sync.Mutex
	byLease map[int64]raft.Index // the index of the last entry that revokes the lease
}

// add records the revocations in new log entries. If an entry is truncated later, its revocations stay recorded until
// that index is applied.
func (r *revocations) add(entries []raft.Entry) {
	for i := range entries {
		e := &entries[i]
		if e.Kind != raft.EntryCommand {
			continue
		}
		for _, id := range command.LeasesRevokedBy(e.Payload) {
			r.mu.Lock()
			r.byLease[id] = max(r.byLease[id], e.Index)
			r.mu.Unlock()
		}
	}
}

// forget drops the revocations that have been applied.
func (r *revocations) forget(applied raft.Index) {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.byLease, func(_ int64, index raft.Index) bool { return index <= applied })
}

// MayRevoke reports whether the lease may be revoked by an entry that this process has appended to its log but has not
// applied yet. It is safe for concurrent use.
func (r *Replica) MayRevoke(lease int64) bool {
	r.revocations.mu.Lock()
	defer r.revocations.mu.Unlock()
	return r.revocations.byLease[lease] != 0
}
