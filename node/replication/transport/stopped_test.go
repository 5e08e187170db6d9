package transport

import (
	"context"
	"net"
	"testing"
	"time"
)

// PeerStopped is called when a peer that has sent messages closes its connections and its port.
func TestStoppedPeerIsReported(t *testing.T) {
	a, _ := connectedPair(t) // closes b
	if id := await(t, "the call of PeerStopped", a.stopped); id != 2 {
		t.Errorf("member %v is reported, want 2", id)
	}
}

// A peer that still answers with the same incarnation has only lost its connection, and is not reported as stopped.
func TestOnlyStoppedPeersAreReported(t *testing.T) {
	a := start(t, Identity{Member: 1, Cluster: 9, Incarnation: 1, Name: "a"}, nil)
	b := start(t, Identity{Member: 2, Cluster: 9, Incarnation: 5, Name: "b"}, nil)
	a.SetPeers([]Peer{{ID: 2, Addresses: []string{b.address}}})
	await(t, "a connection", a.connected)

	a.reportIfStopped(b.self(), &contactRecord{})
	if len(a.stopped) > 0 {
		t.Fatal("a running peer is reported")
	}

	earlier := b.self()
	earlier.Incarnation--
	a.reportIfStopped(earlier, &contactRecord{})
	if len(a.stopped) != 1 {
		t.Error("a peer that has restarted is not reported")
	}
}

func TestTimeoutIsNotReportedAsStopped(t *testing.T) {
	timeOut := func(context.Context, string) (net.Conn, error) { return nil, context.DeadlineExceeded }
	a := startWith(t, Identity{Member: 1, Cluster: 9, Incarnation: 1, Name: "a"}, Config{Dial: timeOut})

	a.reportIfStopped(Identity{Member: 2, Incarnation: 5}, &contactRecord{})
	if len(a.stopped) > 0 {
		t.Error("a peer is reported after a timeout")
	}
}

// A peer whose connection ends after a long silence does not count as stopped, because it may be running behind a
// network partition.
func TestStopAfterSilenceProvesNothing(t *testing.T) {
	for silence, stopped := range map[time.Duration]bool{0: true, time.Hour: false} {
		c := contactRecord{interval: time.Minute, last: time.Now().Add(-silence)}
		c.recordStop()
		if got := c.get(); got.Recent || got.Stopped != stopped {
			t.Errorf("the contact after a silence of %v is %+v, want not recent and stopped %t", silence, got, stopped)
		}

		var peer Transport
		peer.Report(MaxWait, time.Second)
		c.recordReport(peer.report.Load())
		want := Contact{Recent: true, Wait: MaxWait, QuorumRoundTrip: time.Second, AwaitsPong: true}
		if got := c.get(); got != want {
			t.Errorf("the contact after another ping is %+v, want %+v", got, want)
		}
	}
}
