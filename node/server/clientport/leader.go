package clientport

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/transport"
)

// Leader implements etcdapi.Member.
func (b Backend) Leader() (context.Context, raft.MemberID) {
	status := b.Runner.Status()
	if status.Leader == status.Self {
		return status.LeaderContext, 0
	}
	return status.LeaderContext, status.Leader
}

// DialMember implements etcdapi.Member.
func (b Backend) DialMember(ctx context.Context, id raft.MemberID) (net.Conn, error) {
	c, err := b.Membership.Transport.DialRequests(ctx, id)
	if errors.Is(err, transport.ErrOldMember) {
		old, _ := b.Runner.Status().Membership.Find(id)
		return dialOldLeader(ctx, old)
	}
	return c, err
}

// dialOldLeader connects to a leader of version 0.1.0, which serves forwarded requests only on its client port.
func dialOldLeader(ctx context.Context, leader raft.Member) (net.Conn, error) {
	for _, raw := range leader.ClientURLs {
		if u, err := url.Parse(raw); err == nil && u.Scheme == "http" {
			return new(net.Dialer).DialContext(ctx, "tcp", u.Host)
		}
	}
	return nil, fmt.Errorf("the leader %s runs version 0.1.0 and has no http:// client URL: upgrade it, or make an upgraded member the leader with etcdctl move-leader", leader.Name)
}
