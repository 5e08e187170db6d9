package scan

import (
	"context"
	"fmt"
	"net"
	"testing"
	"time"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/transport"
)

// receiver collects the messages of a transport.
type receiver struct {
	transport.Handler
	messages chan raft.Message
}

func (receiver) Connected(raft.MemberID, raft.Incarnation) {}
func (receiver) Unreachable(raft.MemberID)                 {}
func (receiver) PeerStopped(raft.MemberID)                 {}
func (receiver) Accepted(raft.MemberID)                    {}

func (r receiver) Receive(all []raft.Message) error {
	for _, m := range all {
		r.messages <- m
	}
	return nil
}

// TestForgedFramesAreValid sends the forged frames to a transport without TLS, which must deliver them. Malformed
// frames would have no effect on a member either, and the scan would prove nothing.
func TestForgedFramesAreValid(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	r := receiver{messages: make(chan raft.Message, 4)}
	self := func() transport.Identity { return transport.Identity{Cluster: 7, Member: 1, Incarnation: 1} }
	refuse := func(context.Context, string) (net.Conn, error) { return nil, net.ErrClosed }
	victim := transport.New(transport.Config{Self: self, Dial: refuse, Listener: listener, Handler: r})
	defer victim.Close()

	victim.SetPeers([]transport.Peer{{ID: 2}})
	probes := Job{
		Address: listener.Addr().String(),
		Forgery: Forgery{
			Cluster:     7,
			From:        2,
			To:          1,
			Incarnation: 1,
			Term:        3,
		},
	}.peerProbes(nil)

	if result := probes[len(probes)-1].run(t.Context()); result.Outcome != Served {
		t.Fatalf("the result of the forged frame is %+v, want Served", result)
	}

	for _, want := range []string{"raft.TimeoutNow", "raft.VoteRequest", "raft.Heartbeat", "raft.NotMember"} {
		select {
		case m := <-r.messages:
			if fmt.Sprintf("%T", m.Body) != want || m.From != 2 {
				t.Errorf("received %+v, want %s from member 2", m, want)
			}
		case <-time.After(timeout):
			t.Fatalf("%s was not delivered", want)
		}
	}
}

func TestGatewayPathsAreFound(t *testing.T) {
	if n := len(Job{}.httpProbes(nil)) - len(pages()); n < 40 {
		t.Errorf("found %d paths of the JSON gateway, want at least 40", n)
	}
}
