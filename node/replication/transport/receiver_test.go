package transport

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"testing"
	"time"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/version"
)

// These tests play the dialer by hand, and check how the accepting member reads its frames. Frames larger than
// readBufferBytes take their size from a memory budget, Config.ReceiveBytes, that all connections share.

// dialMessages opens a message connection as incarnation 4 of member 2, with run ID 20.
func dialMessages(t *testing.T, to *testMember) net.Conn {
	t.Helper()
	c := dialHello(t, to)
	mine := lastSeen{RunID: 20}
	if _, err := c.Write(mine.encode()); err != nil {
		t.Fatal(err)
	}
	if theirs, err := readLastSeen(c); err != nil || theirs.Refusal != notRefused {
		t.Fatalf("last-seen message %+v with error %v, want no refusal", theirs, err)
	}
	return c
}

func send(t *testing.T, c net.Conn, m raft.Message) {
	t.Helper()
	enc := newEncoder()
	if err := errors.Join(enc.add(m), writeFrames(c, enc.buf.Bytes())); err != nil {
		t.Fatal(err)
	}
}

// awaitClosed fails the test unless the other side closes c before c's deadline.
func awaitClosed(t *testing.T, what string, c net.Conn) {
	t.Helper()
	if _, err := io.ReadAll(c); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("%s: the connection is still open, want it closed", what)
	}
}

// A member closes an idle connection. It also closes a connection that stalls in the middle of a frame, and releases
// that frame's memory.
func TestStalledConnectionsAreClosed(t *testing.T) {
	id := Identity{Member: 1, Cluster: 9, Incarnation: 1}
	awaitClosed(t, "idle", dialMessages(t, startWith(t, id, Config{idleTimeout: 30 * time.Millisecond})))

	// Announce a frame of the maximum size, but send only its first bytes.
	a := startWith(t, id, Config{frameTimeout: 30 * time.Millisecond})
	c := dialMessages(t, a)
	if err := writeFrames(c, append(binary.LittleEndian.AppendUint32(nil, maxFrame), make([]byte, 20)...)); err != nil {
		t.Fatal(err)
	}
	awaitClosed(t, "within a frame", c)
	if !a.budget.TryAcquire(a.cfg.ReceiveBytes) {
		t.Error("the stalled frame's memory was not returned to the budget")
	}
}

// A large frame holds its share of the memory budget until it has been handled. Other large frames wait for it, but
// small frames do not.
func TestLargeFramesShareABudget(t *testing.T) {
	// The budget is large enough for one large frame at a time.
	a := startWith(t, Identity{Member: 1, Cluster: 9, Incarnation: 1}, Config{ReceiveBytes: readBufferBytes})
	large := raft.Forward{Proposals: []raft.Proposal{{Payload: make([]byte, readBufferBytes)}}}

	// The test uses the term to identify each message.
	expect := func(term raft.Term) {
		t.Helper()
		if m := await(t, "a message", a.received); m.Term != term {
			t.Errorf("received message %d, want %d", m.Term, term)
		}
	}

	// While the handler is busy, the second large frame waits and the heartbeat overtakes it.
	func() {
		a.busy.Lock()
		defer a.busy.Unlock()
		send(t, dialMessages(t, a), raft.Message{Term: 1, Body: large})
		expect(1)
		send(t, dialMessages(t, a), raft.Message{Term: 2, Body: large})
		send(t, dialMessages(t, a), raft.Message{Term: 3, Body: raft.Heartbeat{}})
		expect(3)
	}()

	expect(2)
}

// A sender's connection is closed by Disconnect, and also by a message with a later incarnation than the handshake had.
func TestDisconnect(t *testing.T) {
	a := start(t, Identity{Member: 1, Cluster: 9, Incarnation: 1}, nil)
	c := dialMessages(t, a)
	send(t, c, raft.Message{FromIncarnation: 4, Body: raft.Heartbeat{}})
	await(t, "a message", a.received)
	a.Disconnect(2)
	awaitClosed(t, "Disconnect", c)

	// The handshake is made as incarnation 4.
	c = dialMessages(t, a)
	send(t, c, raft.Message{FromIncarnation: 5, Body: raft.Heartbeat{}})
	awaitClosed(t, "a later incarnation", c)
}

// A member records the term in a peer's messages, and later reports a rollback if the peer restarts with a lower term.
// A term that this member has not reached itself is not recorded, so it cannot cause a false report. Test members are
// in term 3.
func TestIgnoredTermIsNotRecorded(t *testing.T) {
	// a is member 1, and b is member 2 in incarnation 4.
	a, b := startTwo(t, version.Supported(), version.Supported(), 4, DiskState{})

	// a records only messages from an incarnation that it has reached at a known address, so connect to b first.
	a.SetPeers([]Peer{{ID: 2, Addresses: []string{b.address}}})
	await(t, "a connection", a.connected)
	send(t, dialMessages(t, a), raft.Message{FromIncarnation: 4, Term: 50, Body: raft.VoteRequest{}})
	await(t, "a message", a.received)
	if got := a.handshaker.records.of(2).Reported.Term; got != 3 {
		t.Errorf("recorded term %d, want the member's own, 3", got)
	}
}

// scriptedConn is a connection whose other side sends fixed bytes.
type scriptedConn struct {
	net.Conn
	script io.Reader
}

func (c scriptedConn) Read(b []byte) (int, error)  { return c.script.Read(b) }
func (c scriptedConn) Write(b []byte) (int, error) { return len(b), nil }

// FuzzHandshake feeds arbitrary input to both sides of the handshake, and to the code that runs after it. The input is
// a hello h, a last-seen message r, and the bytes that follow. The test adds valid checksums to the two messages, so
// that the input gets past them. Input from an unknown address must never shut down (isolate) the member or be
// recorded.
func FuzzHandshake(f *testing.F) {
	for _, kind := range []uint8{
		kindMessages, kindSnapshot, kindIdentity, kindRequests, kindQuestion, kindDescription,
		kindAccepted, kindRefused,
	} {
		h := (&hello{
			kind:     kind,
			versions: version.Supported(),
			Identity: Identity{Member: 2, Cluster: 9, Incarnation: 4},
			intended: 1,
		}).encode()
		for _, seen := range []raft.Incarnation{0, 99} {
			r := (&lastSeen{Record: PeerRecord{Incarnation: seen}}).encode()
			f.Add(h[:len(h)-4], r[:len(r)-4], frames(f, pingFrame(framePing, 1, 1)))
			f.Add(h[:len(h)-4], r[:len(r)-4], encodeQuestion(raft.Question{}))
		}
	}
	f.Fuzz(func(t *testing.T, h, r, rest []byte) {
		conn := func() net.Conn {
			c, _ := net.Pipe()
			return scriptedConn{
				c,
				bytes.NewReader(
					slices.Concat(appendSum(bytes.Clone(h)), appendSum(bytes.Clone(r)), rest[:min(len(rest), 4096)])),
			}
		}

		a := startWith(t, Identity{Member: 1, Cluster: 9, Incarnation: 1}, Config{
			Dial: func(context.Context, string) (net.Conn, error) { return conn(), nil },
		})
		a.snapshot = func(c io.ReadWriter) error { _, err := io.ReadAll(c); return err }
		_ = a.serve(conn())
		_, _, _ = a.open(t.Context(), kindMessages, "unknown", 2)

		if a.ctx.Err() != nil {
			t.Fatal("the member isolated itself because of input from an unknown address")
		}
		if got := a.handshaker.records.of(2); got != (PeerRecord{}) {
			t.Fatalf("record of member 2 = %+v, want none", got)
		}
		if !a.budget.TryAcquire(a.cfg.ReceiveBytes) {
			t.Fatal("memory was not returned to the budget")
		}
	})
}
