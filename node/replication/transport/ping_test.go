package transport

import (
	"context"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"raftsman.dev/node/raft"
)

// A member has two connections to each peer, called lanes. The data lane carries entries and proposals, and the control
// lane everything else. Both are pinged. If the data lane has no pong for stalledIntervals ping intervals, heartbeats
// are dropped. If a lane has none for lostIntervals, both lanes are closed and dialed again.

// faultyConn is a connection that can be switched to silently discard all writes, or to deliver them slowly.
type faultyConn struct {
	net.Conn
	loses atomic.Bool
	slow  atomic.Bool
}

// A slow faultyConn delivers slowBytes in every slowInterval.
const (
	slowBytes    = 1000
	slowInterval = 10 * time.Millisecond
)

func (c *faultyConn) Write(p []byte) (int, error) {
	if c.loses.Load() {
		return len(p), nil
	}
	if !c.slow.Load() {
		return c.Conn.Write(p)
	}

	pace := time.NewTicker(slowInterval)
	defer pace.Stop()
	for part := range slices.Chunk(p, slowBytes) {
		<-pace.C
		if _, err := c.Conn.Write(part); err != nil {
			return 0, err
		}
	}
	return len(p), nil
}

// testPingInterval is short, but still longer than progressInterval.
const testPingInterval = 200 * time.Millisecond

// faultyPair connects member a to member b. faulty is a's first connection for lane l.
func faultyPair(t *testing.T, l lane) (a, b *testMember, faulty *faultyConn) {
	t.Helper()
	faulty = &faultyConn{}
	var dials atomic.Int32
	dial := func(ctx context.Context, address string) (net.Conn, error) {
		c, err := new(net.Dialer).DialContext(ctx, "tcp", address)

		// The lanes are dialed in order, so dial number l opens lane l.
		if err != nil || lane(dials.Add(1)-1) != l {
			return c, err
		}
		faulty.Conn = c
		return faulty, nil
	}

	// b cannot dial, so a never has to verify b and opens no connections other than its two lanes.
	refuse := func(context.Context, string) (net.Conn, error) { return nil, net.ErrClosed }
	b = startWith(t, Identity{Member: 2, Cluster: 9, Incarnation: 5, Name: "b"}, Config{Dial: refuse})
	a = startWith(t, Identity{Member: 1, Cluster: 9, Incarnation: 1, Name: "a"}, Config{
		Dial:         dial,
		PingInterval: testPingInterval,
	})

	a.SetPeers([]Peer{{ID: 2, Addresses: []string{b.address}}})
	await(t, "a connection", a.connected)
	return a, b, faulty
}

func (e *testMember) sendTo(to raft.MemberID, body raft.Body) {
	e.Send([]raft.Message{{
		From:            e.self().Member,
		To:              to,
		FromIncarnation: e.self().Incarnation,
		Term:            3,
		Body:            body,
	}})
}

// A connection is replaced if writes succeed but never arrive. That happens when a peer loses power and returns at
// another address, or when a firewall drops the connection's state.
func TestSilentConnectionIsReplaced(t *testing.T) {
	t.Parallel()
	for l := range lanes {
		a, _, c := faultyPair(t, l)
		c.loses.Store(true)

		await(t, "the call of Unreachable", a.unreachable)
		await(t, "a new connection", a.connected)
	}
}

// While one large message takes twice as long to send as a connection may stay silent, a heartbeat still gets through,
// and the connection is not closed.
func TestHeartbeatsOvertakeData(t *testing.T) {
	t.Parallel()
	a, b, c := faultyPair(t, dataLane)
	c.slow.Store(true)

	payload := make([]byte, slowBytes*(2*lostIntervals*testPingInterval/slowInterval))
	a.sendTo(2, raft.Forward{Proposals: []raft.Proposal{{Payload: payload}}})
	a.sendTo(2, raft.Heartbeat{})
	if m := await(t, "the heartbeat", b.received); m.CarriesData() {
		t.Fatal("the data arrived first, want the heartbeat to overtake it")
	}

	await(t, "the data", b.received)
	if len(a.unreachable) > 0 {
		t.Error("Unreachable was called, but a slow connection must stay open")
	}
}

// While the data lane loses all writes, heartbeats are dropped but votes still arrive, so that another leader can be
// elected.
func TestHeartbeatsEndWhileDataIsLost(t *testing.T) {
	t.Parallel()
	a, b, c := faultyPair(t, dataLane)
	c.loses.Store(true)

	// Send pairs of a heartbeat and a vote, which arrive in order. Once a vote arrives first, its heartbeat was
	// dropped.
	pace := time.NewTicker(slowInterval)
	defer pace.Stop()
	for len(a.unreachable) == 0 {
		<-pace.C
		a.sendTo(2, raft.Heartbeat{})
		a.sendTo(2, raft.VoteReply{})

		if _, overtaken := await(t, "a message", b.received).Body.(raft.VoteReply); overtaken {
			return
		}
		await(t, "the vote", b.received)
	}
	t.Error("heartbeats kept arriving until the connection was closed, want them dropped once the data lane stalls")
}
