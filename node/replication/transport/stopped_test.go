package transport

import (
	"context"
	"net"
	"testing"
	"time"
)

// When a peer's connection ends, the transport asks who answers at that peer's address (reportIfStopped). If the
// process is gone, it calls Handler.PeerStopped, so that an election can start without waiting for a timeout. In these
// tests, each such call is sent to the channel testMember.stopped. The peer's contactRecord keeps the result for its
// status.

// PeerStopped is called when a peer that has sent messages closes its connections and its port.
func TestStoppedPeerIsReported(t *testing.T) {
	a, b := connectedPair(t)
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	if id := await(t, "the call of PeerStopped", a.stopped); id != 2 {
		t.Errorf("PeerStopped was called for member %v, want 2", id)
	}
}

// A peer that still answers with the same incarnation has only lost its connection, and is not reported as stopped. If
// a later incarnation answers, the process whose connection ended is gone, and is reported.
func TestOnlyStoppedPeersAreReported(t *testing.T) {
	a := start(t, Identity{Member: 1, Cluster: 9, Incarnation: 1, Name: "a"}, nil)
	b := start(t, Identity{Member: 2, Cluster: 9, Incarnation: 5, Name: "b"}, nil)
	a.SetPeers([]Peer{{ID: 2, Addresses: []string{b.address}}})
	await(t, "a connection", a.connected)

	a.reportIfStopped(b.self(), &contactRecord{})
	if len(a.stopped) > 0 {
		t.Fatal("PeerStopped was called for a peer that is still running")
	}

	// Pretend that the connection that ended came from b's previous incarnation.
	earlier := b.self()
	earlier.Incarnation--
	a.reportIfStopped(earlier, &contactRecord{})
	if len(a.stopped) != 1 {
		t.Errorf("PeerStopped was called %d times for a peer that has restarted, want 1", len(a.stopped))
	}
}

// A peer that does not answer in time may just be slow, and is not reported as stopped.
func TestTimeoutIsNotReportedAsStopped(t *testing.T) {
	timeOut := func(context.Context, string) (net.Conn, error) { return nil, context.DeadlineExceeded }
	a := startWith(t, Identity{Member: 1, Cluster: 9, Incarnation: 1, Name: "a"}, Config{Dial: timeOut})

	a.reportIfStopped(Identity{Member: 2, Incarnation: 5}, &contactRecord{})
	if len(a.stopped) > 0 {
		t.Error("PeerStopped was called after a timeout, which does not prove that the peer has stopped")
	}
}

// A peer whose connection ends counts as stopped only if it was heard from just before. After a silence of several ping
// intervals it does not, because it may be running behind a network partition.
func TestSilentPeerIsNotMarkedStopped(t *testing.T) {
	for silence, wantStopped := range map[time.Duration]bool{0: true, time.Hour: false} {
		got := contactAfterStop(silence).get()
		if got.Recent || got.Stopped != wantStopped {
			t.Errorf("the contact after a silence of %v is %+v, want not recent and stopped %t",
				silence, got, wantStopped)
		}
	}
}

// A ping from a peer that was stopped or silent makes its contact recent again, with the latencies in that ping.
func TestPingRestoresContact(t *testing.T) {
	// Report encodes the two latencies for the peer's next ping.
	var peer Transport
	peer.Report(MaxWait, time.Second)
	ping := peer.report.Load()

	for _, silence := range []time.Duration{0, time.Hour} {
		c := contactAfterStop(silence)
		c.recordReport(ping)

		// AwaitsPong is set because no round trip has been measured.
		want := Contact{Recent: true, Wait: MaxWait, QuorumRoundTrip: time.Second, AwaitsPong: true}
		if got := c.get(); got != want {
			t.Errorf("the contact after a silence of %v and another ping is %+v, want %+v", silence, got, want)
		}
	}
}

// contactAfterStop returns the record of a peer that pings once a minute, and whose port stopped answering after the
// given silence.
func contactAfterStop(silence time.Duration) *contactRecord {
	c := &contactRecord{interval: time.Minute, last: time.Now().Add(-silence)}
	c.recordStop()
	return c
}
