// Package forwardingtest provides a fake follower for the tests of requests that are forwarded to the leader.
package forwardingtest

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"sync/atomic"
	"time"

	"raftsman.dev/node/raft"
)

// RequestTimeout is the request timeout of a Follower.
const RequestTimeout = 7 * time.Second

// Follower is a fake member that knows only the leader's address. It implements forwarding.Member.
type Follower struct {
	Dialed   atomic.Pointer[net.Conn] // the most recently dialed connection
	IsLeader atomic.Bool
	Stop     chan struct{} // returned by Stopping

	now atomic.Pointer[leadership]
}

// leadership is a period in which the follower's view of the leader does not change. leaderCtx is canceled at its end.
type leadership struct {
	leaderCtx context.Context
	end       context.CancelFunc
	address   string // "" for no leader
}

// NewFollower returns a follower of the leader at the given address.
func NewFollower(address string) *Follower {
	f := &Follower{}
	f.SetLeader(address)
	return f
}

// SetLeader changes the leader's address, which is "" for no leader.
func (f *Follower) SetLeader(address string) {
	next := &leadership{address: address}
	next.leaderCtx, next.end = context.WithCancel(context.Background())
	if last := f.now.Swap(next); last != nil {
		last.end()
	}
}

// Leader uses the leader's port as its member ID.
func (f *Follower) Leader() (context.Context, raft.MemberID) {
	now := f.now.Load()
	address, _ := netip.ParseAddrPort(now.address)
	return now.leaderCtx, raft.MemberID(address.Port())
}

// DialMember connects to the local port with the number id.
func (f *Follower) DialMember(ctx context.Context, id raft.MemberID) (net.Conn, error) {
	c, err := new(net.Dialer).DialContext(ctx, "tcp", fmt.Sprint("127.0.0.1:", uint64(id)))
	if err == nil {
		f.Dialed.Store(&c)
	}
	return c, err
}

// Leads returns IsLeader.
func (f *Follower) Leads() bool { return f.IsLeader.Load() }

// ConnectedPeers returns no peers.
func (f *Follower) ConnectedPeers() []raft.MemberID { return nil }

// RequestTimeout returns the constant RequestTimeout.
func (f *Follower) RequestTimeout() time.Duration { return RequestTimeout }

// Stopping returns Stop.
func (f *Follower) Stopping() <-chan struct{} { return f.Stop }
