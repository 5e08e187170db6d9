package replica

import (
	"maps"
	"sync"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/store/command"
)

// revocations holds the leases that entries of the log revoke, until this member has applied those entries. Another
// member may have applied and acknowledged a revocation already, so the leader must not renew such a lease. All other
// leases it can renew however far its applier lags.
type revocations struct {
	mu      sync.Mutex
	byLease map[int64]raft.Index // the last entry that revokes the lease
}

// add records new entries of the log. An entry that is truncated later stays until its index is applied.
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

// forget drops the entries that are applied.
func (r *revocations) forget(applied raft.Index) {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.byLease, func(_ int64, index raft.Index) bool { return index <= applied })
}

// MayRevoke reports whether an entry that this process has appended to its log, and has not applied yet, may revoke a
// lease. It is safe for concurrent use.
func (r *Replica) MayRevoke(lease int64) bool {
	r.revocations.mu.Lock()
	defer r.revocations.mu.Unlock()
	return r.revocations.byLease[lease] != 0
}
