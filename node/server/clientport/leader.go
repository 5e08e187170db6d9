package clientport

import (
	"context"
	"net"
	"time"

	"raftsman.dev/node/raft"
)

// Leader implements etcdapi.Member.
func (b Backend) Leader() (context.Context, raft.MemberID) {
	status := b.Runner.Status()
	if status.Leader == status.Self {
		return status.LeaderContext, 0
	}
	return status.LeaderContext, status.Leader
}

// Leads implements etcdapi.Member.
func (b Backend) Leads() bool { return b.Runner.Status().Leads() }

// RequestTimeout implements etcdapi.Member.
func (b Backend) RequestTimeout() time.Duration { return b.Timeout }

// ConnectedPeers implements etcdapi.Member.
func (b Backend) ConnectedPeers() (ids []raft.MemberID) {
	for _, p := range b.Membership.Transport.Peers() {
		if p.Connected {
			ids = append(ids, p.ID)
		}
	}
	return ids
}

// DialMember implements etcdapi.Member.
func (b Backend) DialMember(ctx context.Context, id raft.MemberID) (net.Conn, error) {
	return b.Membership.Transport.DialRequests(ctx, id)
}
