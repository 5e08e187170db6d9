package memnet

import (
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/nettest"
)

// connect returns both ends of a connection from host "a" to host "b".
func connect(t *testing.T, n *Network) (a, b net.Conn) {
	l, err := n.Host("b").Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()

	if a, err = n.Host("a").Dial(t.Context(), "tcp", l.Addr().String()); err != nil {
		t.Fatal(err)
	}
	if b, err = l.Accept(); err != nil {
		t.Fatal(err)
	}
	return a, b
}

// TestContractOfConn runs the standard conformance tests for net.Conn.
func TestContractOfConn(t *testing.T) {
	nettest.TestConn(t, func() (a, b net.Conn, stop func(), err error) {
		a, b = connect(t, New())
		stop = func() {
			a.Close()
			b.Close()
		}
		return a, b, stop, nil
	})
}

// TestCutDialedSparesAcceptedConnections blocks the connections that "b" opens to "a", and checks that "b" can still
// send on a connection that "a" has opened.
func TestCutDialedSparesAcceptedConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := New()
		n.SetLink("b", "a", Link{CutDialed: true})
		a, b := connect(t, n)

		io.WriteString(b, "answer")
		b.Close()

		a.SetReadDeadline(time.Now().Add(time.Millisecond))
		if got, err := io.ReadAll(a); err != nil || string(got) != "answer" {
			t.Errorf("ReadAll = %q, %v; want \"answer\"", got, err)
		}
	})
}

// TestFaultsDelayBytes checks that each link fault delays data without losing it. Each fault lasts for one second, and
// lost data is retransmitted after 0.2, 0.6 and 1.4 s.
func TestFaultsDelayBytes(t *testing.T) {
	for link, want := range map[Link]time.Duration{
		{}:                       0,
		{Delay: 3 * time.Second}: 3 * time.Second,
		{Cut: true}:              1400 * time.Millisecond,
		{CutDialed: true}:        1400 * time.Millisecond,
		// The message has seven bytes.
		{BytesPerSecond: 10}: 700 * time.Millisecond,
		{Loss: 1}:            1400 * time.Millisecond,
	} {
		synctest.Test(t, func(t *testing.T) {
			n := New()
			a, b := connect(t, n)
			n.SetLink("a", "b", link)
			time.AfterFunc(time.Second, func() { n.SetLink("a", "b", Link{}) })

			began := time.Now()
			io.WriteString(a, "one ")
			io.WriteString(a, "two")
			a.Close()

			got, err := io.ReadAll(b)
			if err != nil || string(got) != "one two" {
				t.Errorf("link %+v: ReadAll = %q, %v; want \"one two\"", link, got, err)
			}
			if took := time.Since(began); took != want {
				t.Errorf("link %+v: delivery took %v, want %v", link, took, want)
			}
		})
	}
}
