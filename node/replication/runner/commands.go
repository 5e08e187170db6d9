package runner

import (
	"context"

	"raftsman.dev/node/replication/replica"
)

// Commands offers the replicated log to packages that propose commands without a client's request: lease and compactor.
type Commands struct{ *Runner }

// ConfirmLeader is Barrier without the wait for this member's store.
func (c Commands) ConfirmLeader(ctx context.Context) error {
	return c.awaitBarrier(ctx, replica.NewConfirmation())
}

// MayRevoke reports whether an entry that this member has not applied yet may revoke a lease.
func (c Commands) MayRevoke(lease int64) bool { return c.replica.MayRevoke(lease) }

// Leads reports whether this member leads.
func (c Commands) Leads() bool { return c.Status().Leads() }

// LeaderTerm returns the term in which this member leads, or 0 if it does not lead.
func (c Commands) LeaderTerm() uint64 { return uint64(c.Status().LeaderTerm()) }
