package transport

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"reflect"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"raftsman.dev/node/raft"
)

// This file has the harness for the package's tests, and the tests of the basic paths. A testMember is a real transport
// whose handler reports every event on a channel, so a test acts and then awaits the events that it expects.

// recordingHandler is a Handler that forwards messages and events to channels.
type recordingHandler struct {
	received    chan raft.Message
	connected   chan raft.Incarnation
	unreachable chan raft.MemberID
	stopped     chan raft.MemberID
	rolledBack  chan error
	copied      chan error
	answer      atomic.Pointer[raft.Answer]
	busy        sync.RWMutex // a test locks it to block AwaitReceived, simulating a slow handler
	join        func(raft.ClusterID) error
	snapshot    func(io.ReadWriter) error
}

func newRecordingHandler() *recordingHandler {
	return &recordingHandler{
		received:    make(chan raft.Message, 1000),
		connected:   make(chan raft.Incarnation, 100),
		unreachable: make(chan raft.MemberID, 1000),
		stopped:     make(chan raft.MemberID, 1000),
		rolledBack:  make(chan error, 100),
		copied:      make(chan error, 100),
	}
}

func (s *recordingHandler) Receive(msgs []raft.Message) error {
	for _, m := range msgs {
		s.received <- m
	}
	return nil
}

func (s *recordingHandler) AwaitReceived(context.Context) error {
	s.busy.RLock()
	defer s.busy.RUnlock()
	return nil
}

func (s *recordingHandler) Answer(context.Context, raft.MemberID, raft.Question) (raft.Answer, error) {
	return *cmp.Or(s.answer.Load(), &raft.Answer{}), nil
}

func (s *recordingHandler) Accepted(raft.MemberID) {}
func (s *recordingHandler) Connected(_ raft.MemberID, incarnation raft.Incarnation) {
	s.connected <- incarnation
}

func (s *recordingHandler) Unreachable(id raft.MemberID) {
	select {
	case s.unreachable <- id:
	default:
	}
}

func (s *recordingHandler) PeerStopped(id raft.MemberID) { s.stopped <- id }

func (s *recordingHandler) Join(c raft.ClusterID) error {
	if s.join == nil {
		return errors.New("this member already has a cluster")
	}
	return s.join(c)
}

func (s *recordingHandler) RolledBack(reason error) { s.rolledBack <- reason }
func (s *recordingHandler) Copied(reason error)     { s.copied <- reason }

func (s *recordingHandler) ReceiveSnapshot(_ raft.MemberID, c io.ReadWriter) error {
	return s.snapshot(c)
}

// testMember is a transport that listens on a loopback address.
type testMember struct {
	*Transport
	*recordingHandler
	address string
	mu      sync.Mutex
	id      Identity
}

func (e *testMember) self() Identity {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.id
}

// start starts a member with the given identity. discover is its Config.Discover, and may be nil.
func start(t *testing.T, id Identity, discover func(context.Context) ([]string, error)) *testMember {
	t.Helper()
	return startWith(t, id, Config{Discover: discover})
}

// startWithDisk starts a member whose disk held the given state at startup.
func startWithDisk(t *testing.T, id Identity, held DiskState) *testMember {
	t.Helper()
	return startWith(t, id, Config{DiskState: held})
}

// startWith starts a member with the given configuration. The member is in term 3, and has committed index 1000.
func startWith(t *testing.T, id Identity, cfg Config) *testMember {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	e := &testMember{recordingHandler: newRecordingHandler(), address: l.Addr().String(), id: id}
	e.id.Address = e.address
	cfg.Self = e.self
	cfg.Listener = l
	cfg.Handler = e.recordingHandler
	cfg.Committed = func() (raft.Index, raft.Term) { return 1000, 3 }
	if cfg.Dial == nil {
		cfg.Dial = dialTCP
	}
	e.Transport = New(cfg)
	t.Cleanup(func() { e.Close() })
	return e
}

// await returns the next value from c, and fails the test if none arrives within 10 s.
func await[T any](t *testing.T, what string, c <-chan T) T {
	t.Helper()
	select {
	case v := <-c:
		return v
	case <-time.After(10 * time.Second):
		t.Fatalf("waited 10 s for %s", what)
		panic("unreachable")
	}
}

// bodies returns examples of all message types. Any two fields of a struct differ in at least one example, so that
// TestGoldenFrames notices if they are reordered.
func bodies() []raft.Body {
	e := raft.Entry{Index: 8, Term: 3, Kind: raft.EntryCommand, Payload: []byte("put")}
	e.Seal()
	return []raft.Body{
		raft.VoteRequest{Pre: true, Campaign: 4, Last: raft.Position{Index: 7, Term: 2}},
		raft.VoteRequest{Transfer: true, Campaign: 5},
		raft.VoteReply{Granted: true, Campaign: 4},
		raft.Append{Prev: raft.Position{Index: 7, Term: 2}, Commit: 6, Entries: []raft.Entry{e}},
		raft.AppendReply{Rejected: true, Match: 7, Hint: raft.Position{Index: 3, Term: 1}},
		raft.Heartbeat{Commit: 6, Read: 9, Replicated: 4, Compacted: 2},
		raft.Heartbeat{
			Commit:    6,
			Space:     raft.Space{Low: true},
			StateHash: raft.StateHash{Index: 2048, Sum: 1<<32 - 1},
			Diverged:  true,
		},
		raft.Heartbeat{Commit: 6, Space: raft.Space{Low: true}, NoReply: true},
		raft.HeartbeatReply{Read: 9, Delay: 3},
		raft.HeartbeatReply{Space: raft.Space{Low: true}},
		raft.HeartbeatReply{Space: raft.Space{Low: true, Out: true}, StateHash: raft.StateHash{Index: 1024, Sum: 7}},
		raft.TimeoutNow{},
		raft.Forward{
			Proposals: []raft.Proposal{
				{Ref: 1, Repairs: true, Payload: []byte("x")},
				{Ref: 2, Grows: true, Payload: []byte("y")},
			},
		},
		raft.ForwardRefused{Refs: []uint64{1, 2}, Reason: raft.RefusedBusy},
		raft.ReadRequest{Ref: 11},
		raft.ReadReply{Ref: 11, Index: 12, Reason: raft.RefusedNoLeader},
		raft.NotMember{Config: 5},
		raft.RepairRequest{From: 8, To: 9},
		raft.RepairReply{First: 3, Entries: []raft.Entry{e}},
		raft.RepairReply{First: 10},
		raft.SnapshotRequest{Min: 8, Committed: raft.Position{Index: 7, Term: 3}},
	}
}

// Every type of message survives encoding and decoding. A message without a body cannot be encoded, and a frame of an
// unknown kind is skipped without an error.
func TestEveryBodyRoundTrips(t *testing.T) {
	enc, dec := newEncoder(), newDecoder()
	for _, b := range bodies() {
		enc.buf.Reset()
		m := raft.Message{Term: 3, FromIncarnation: 1, ToIncarnation: 2, Body: b}
		if err := enc.add(m); err != nil {
			t.Fatal(err)
		}

		kind, body, err := readFrame(bytes.NewReader(enc.buf.Bytes()))
		if err != nil {
			t.Fatal(err)
		}

		got, known, err := dec.message(kind, body)
		if err != nil || !known || !reflect.DeepEqual(got, m) {
			t.Errorf("%T is decoded as %+v (known %v, %v), want %+v", b, got, known, err, m)
		}
	}

	if err := enc.add(raft.Message{}); !errors.Is(err, ErrFrame) {
		t.Errorf("encoding a message without a body: error = %v, want ErrFrame", err)
	}
	if _, known, err := dec.message(200, nil); known || err != nil {
		t.Errorf("decoding an unknown frame kind: known = %v, error = %v; want false and nil", known, err)
	}
}

func TestMessagesAreDeliveredAndPeerIsRedialedAfterRestart(t *testing.T) {
	a := start(t, Identity{Member: 1, Cluster: 9, Incarnation: 1, Name: "a"}, nil)
	b := start(t, Identity{Member: 2, Cluster: 9, Incarnation: 5, Name: "b"}, nil)
	a.SetPeers([]Peer{{ID: 1}, {ID: 2, Addresses: []string{b.address}}})
	if incarnation := await(t, "a connection", a.connected); incarnation != 5 {
		t.Fatalf("connected to incarnation %d, want 5", incarnation)
	}
	for _, body := range bodies() {
		a.Send([]raft.Message{{From: 1, To: 2, Term: 3, Body: body}})
		if m := await(t, "a message", b.received); m.From != 1 || m.To != 2 || !reflect.DeepEqual(m.Body, body) {
			t.Fatalf("received %+v, want %+v from 1", m, body)
		}
	}
	// a is not in b's membership, but b must still be able to reply.
	await(t, "the connection from b to a", b.connected)
	b.Send([]raft.Message{{From: 2, To: 1, Body: raft.HeartbeatReply{Read: 4}}})
	await(t, "an answer", a.received)

	// Restart b at the same address as incarnation 6.
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	await(t, "the call of Unreachable", a.unreachable)
	again, err := net.Listen("tcp", b.address)
	if err != nil {
		t.Fatal(err)
	}
	restarted := New(Config{
		Self:      func() Identity { return Identity{Member: 2, Cluster: 9, Incarnation: 6} },
		DiskState: DiskState{Incarnation: 5},
		Listener:  again,
		Dial:      dialTCP,
		Handler:   newRecordingHandler(),
	})
	defer restarted.Close()
	if incarnation := await(t, "the next connection", a.connected); incarnation != 6 {
		t.Fatalf("connected to incarnation %d, want 6", incarnation)
	}
}

// A peer is found through discovery if all its addresses in the membership are stale, even if one of them leads to
// another member.
func TestDiscoveryFindsPeerWithStaleAddresses(t *testing.T) {
	t.Parallel()
	b := start(t, Identity{Member: 2, Cluster: 9, Incarnation: 1}, nil)
	c := start(t, Identity{Member: 3, Cluster: 9, Incarnation: 1}, nil)
	a := start(t, Identity{Member: 1, Cluster: 9, Incarnation: 1}, func(context.Context) ([]string, error) {
		return []string{c.address, b.address}, nil
	})
	a.SetPeers([]Peer{{ID: 2, Addresses: []string{"127.0.0.1:1", c.address}}})
	await(t, "the right peer", a.connected)
	if s := a.Peers(); len(s) != 1 || !s[0].Connected || s[0].Address != b.address {
		t.Fatalf("peers %+v, want 2 at %s", s, b.address)
	}
}

// A member of another cluster cannot open a message connection, whichever member it asks for. It may ask who answers.
func TestMemberOfAnotherClusterCanOnlyRequestIdentity(t *testing.T) {
	b := start(t, Identity{Member: 2, Cluster: 9, Incarnation: 1, Name: "b"}, nil)
	a := start(t, Identity{Member: 1, Cluster: 8, Incarnation: 1}, nil)
	for _, intended := range []raft.MemberID{2, 7} {
		if _, _, err := a.connect(t.Context(), kindMessages, b.address, intended); !errors.Is(err, ErrHandshake) {
			t.Errorf("connect from cluster 8 to member %d in cluster 9: error = %v, want ErrHandshake", intended, err)
		}
	}
	if id, err := a.RequestIdentity(t.Context(), b.address); err != nil || id.Member != 2 || id.Name != "b" {
		t.Errorf("RequestIdentity returns %+v with error %v, want member 2 named b", id, err)
	}
}

// A member without a cluster joins the cluster of a dialer, but only if the dialer addresses it by its member ID.
func TestUnjoinedMemberJoinsByID(t *testing.T) {
	b := start(t, Identity{Member: 2, Incarnation: 1}, nil)
	b.join = func(c raft.ClusterID) error {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.id.Cluster = c
		return nil
	}

	a := start(t, Identity{Member: 1, Cluster: 9, Incarnation: 1}, nil)
	if _, _, err := a.connect(t.Context(), kindMessages, b.address, 3); !errors.Is(err, ErrHandshake) {
		t.Fatalf("connect with the wrong member ID: error = %v, want ErrHandshake", err)
	}

	a.SetPeers([]Peer{{ID: 2, Addresses: []string{b.address}}})
	await(t, "a connection", a.connected)
	if got := b.self().Cluster; got != 9 {
		t.Fatalf("cluster ID after joining = %v, want 9", got)
	}
}

// SendSnapshot returns the receiver's result, and a sender's failure makes the receiver fail too.
func TestSnapshotStream(t *testing.T) {
	b := start(t, Identity{Member: 2, Cluster: 9, Incarnation: 1}, nil)
	a := start(t, Identity{Member: 1, Cluster: 9, Incarnation: 1}, nil)
	a.SetPeers([]Peer{{ID: 2, Addresses: []string{b.address}}})
	data := bytes.Repeat([]byte("snapshot"), 1<<17)

	// The receiver accepts the snapshot.
	b.snapshot = func(r io.ReadWriter) error {
		got := make([]byte, len(data))
		if _, err := io.ReadFull(r, got); err != nil {
			return err
		}
		if !bytes.Equal(got, data) {
			return errors.New("received different bytes")
		}
		return nil
	}

	write := func(w io.ReadWriter) error {
		_, err := w.Write(data)
		return err
	}
	if err := a.SendSnapshot(t.Context(), 2, write); err != nil {
		t.Fatal(err)
	}

	// The receiver rejects the snapshot, with and without a reason.
	for _, reason := range []string{"no room", ""} {
		b.snapshot = func(r io.ReadWriter) error {
			_, err := io.ReadFull(r, make([]byte, len(data)))
			return errors.Join(err, errors.New(reason))
		}
		if err := a.SendSnapshot(t.Context(), 2, write); !errors.Is(err, ErrRejected) {
			t.Fatalf("a snapshot that is rejected with %q ends with %v, want %v", reason, err, ErrRejected)
		}
	}

	// The sender fails partway through.
	broken := errors.New("source is gone")
	result := make(chan error, 1)

	b.snapshot = func(r io.ReadWriter) error {
		_, err := io.ReadFull(r, make([]byte, len(data)))
		result <- err
		return err
	}

	err := a.SendSnapshot(t.Context(), 2, func(w io.ReadWriter) error {
		_, _ = w.Write(data[:10])
		return broken
	})
	if !errors.Is(err, broken) {
		t.Fatalf("a snapshot whose source fails ends with %v, want %v", err, broken)
	}
	if err := await(t, "the receiver to return", result); err == nil {
		t.Fatal("the receiver read an incomplete snapshot successfully, want an error")
	}
}

// A new snapshot connection ends the same sender's hanging previous connection before the handler is called for the new
// one. Both sides can write to a snapshot connection.
func TestSnapshotConnectionIsReplaced(t *testing.T) {
	t.Parallel()
	b := start(t, Identity{Member: 2, Cluster: 9, Incarnation: 1}, nil)
	a := start(t, Identity{Member: 1, Cluster: 9, Incarnation: 1}, nil)
	a.SetPeers([]Peer{{ID: 2, Addresses: []string{b.address}}})
	began, ended := make(chan int, 2), make(chan error, 2)
	var calls atomic.Int32

	// The receiver sends one byte, and then waits for a word of four bytes.
	b.snapshot = func(c io.ReadWriter) error {
		n := int(calls.Add(1))
		if _, err := c.Write([]byte{byte(n)}); err != nil {
			return err
		}
		began <- n
		_, err := io.ReadFull(c, make([]byte, 4))
		ended <- err
		return err
	}

	// The sender reads that byte, waits for hang if it is set, and sends its word.
	protocol := func(word string, hang <-chan struct{}) func(io.ReadWriter) error {
		return func(c io.ReadWriter) error {
			if _, err := io.ReadFull(c, make([]byte, 1)); err != nil {
				return err
			}
			if hang != nil {
				<-hang
			}
			_, err := c.Write([]byte(word))
			return err
		}
	}

	// The first stream hangs, and the second stream must succeed and end it.
	hang, first := make(chan struct{}), make(chan error, 1)
	go func() { first <- a.SendSnapshot(t.Context(), 2, protocol("lost", hang)) }()
	await(t, "the first stream", began)
	if err := a.SendSnapshot(t.Context(), 2, protocol("good", nil)); err != nil {
		t.Fatal(err)
	}
	if err := await(t, "the first stream's end", ended); err == nil {
		t.Error("reading the replaced stream succeeded, want an error")
	}
	if err := await(t, "the second stream's end", ended); err != nil {
		t.Error(err)
	}

	close(hang)
	if err := await(t, "the first sender's end", first); err == nil {
		t.Error("SendSnapshot on the replaced stream succeeded, want an error")
	}
}

// FuzzHello checks that whatever is read as a hello encodes back to the same bytes.
func FuzzHello(f *testing.F) {
	h := hello{kind: kindMessages, Identity: Identity{Member: 1, Name: "a", Address: "b:1"}}
	f.Add(h.encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		if h, err := readHello(bytes.NewReader(b)); err == nil && !bytes.HasPrefix(b, h.encode()) {
			t.Fatalf("%x was read as %+v, which is encoded as %x", b, h, h.encode())
		}
	})
}

func BenchmarkEncodeAppend(b *testing.B) {
	e := raft.Entry{Index: 8, Term: 3, Kind: raft.EntryCommand, Payload: make([]byte, 300)}
	e.Seal()
	m := raft.Message{Body: raft.Append{Entries: []raft.Entry{e, e, e, e, e, e, e, e}}}
	enc := newEncoder()
	b.ReportAllocs()
	for b.Loop() {
		enc.buf.Reset()
		if err := enc.add(m); err != nil {
			b.Fatal(err)
		}
	}
}

func dialTCP(ctx context.Context, address string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "tcp", address)
}
