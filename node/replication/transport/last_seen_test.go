package transport

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/version"
)

// These tests cover the handshake. Each side first sends a hello, with its identity and the range of versions that it
// supports. Each side then sends a last-seen message, with its random run ID and its record of the other side. That
// record reveals a member that runs on an older copy of its volume, because a later incarnation of it has been seen.

func TestGoldenHello(t *testing.T) {
	h := hello{
		kind:     kindAccepted,
		versions: version.Range{Lowest: 1, Highest: 1},
		intended: 3,
		refusal:  refusedBusy,
		Identity: Identity{
			Member:      2,
			Cluster:     9,
			Incarnation: 5,
			Name:        "b",
			Address:     "b:1",
			ClientURLs:  "http://b",
		},
	}

	const want = "524146545045455280010001000900000000000000020000000000000003000000000000000500000000000000040103" +
		"0862623a31687474703a2f2f623e4e2baa"
	b := h.encode()
	if got := hex.EncodeToString(b); got != want {
		t.Errorf("encoded hello = %s, want %s; this format must be the same in all versions", got, want)
	}
	if got, err := readHello(bytes.NewReader(b)); err != nil || got != h {
		t.Errorf("decoded as %+v, %v; want %+v", got, err, h)
	}
}

func TestGoldenLastSeen(t *testing.T) {
	r := lastSeen{
		RunID: 6,
		Record: PeerRecord{
			Incarnation: 7,
			RunID:       8,
			Reported:    ReportedState{Incarnation: 10, Term: 11, DurableIndex: 12},
		},
		Refusal: refusedRollback,
	}

	const want = "0600000000000000070000000000000008000000000000000a000000000000000b00000000000000" +
		"0c0000000000000005b97b3894"
	b := r.encode()
	if got := hex.EncodeToString(b); got != want {
		t.Errorf("encoded last-seen message = %s, want %s; a format change needs a new version", got, want)
	}
	if got, err := readLastSeen(bytes.NewReader(b)); err != nil || got != r {
		t.Errorf("decoded as %+v, %v; want %+v", got, err, r)
	}

	for i := range b {
		flipped := bytes.Clone(b)
		flipped[i] ^= 1
		if _, err := readLastSeen(bytes.NewReader(flipped)); !errors.Is(err, ErrHandshake) {
			t.Errorf("a message with a changed byte %d is read with error %v, want %v", i, err, ErrHandshake)
		}
	}
}

// FuzzLastSeen checks that arbitrary bytes are either rejected with ErrHandshake, or encode back to the same bytes.
func FuzzLastSeen(f *testing.F) {
	r := lastSeen{
		RunID:  1,
		Record: PeerRecord{Incarnation: 5, RunID: 6, Reported: ReportedState{Incarnation: 7, Term: 8, DurableIndex: 9}},
	}
	f.Add(r.encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		r, err := readLastSeen(bytes.NewReader(b))
		switch {
		case err != nil && !errors.Is(err, ErrHandshake):
			t.Fatalf("error %v does not match %v", err, ErrHandshake)
		case err == nil && !bytes.HasPrefix(b, r.encode()):
			t.Fatalf("%x was read as %+v, which is encoded as %x", b, r, r.encode())
		}
	})
}

// startTwo starts members 1 and 2 of one cluster, which support the version ranges a and b. incarnation and held apply
// to member 2.
func startTwo(t *testing.T, a, b version.Range, incarnation raft.Incarnation, held DiskState) (x, y *testMember) {
	t.Helper()
	x = startWith(t, Identity{
		Member:      1,
		Cluster:     9,
		Incarnation: 1,
		RunID:       10,
		Name:        "a",
	}, Config{Versions: fixed(a)})

	y = startWith(t, Identity{
		Member:      2,
		Cluster:     9,
		Incarnation: incarnation,
		RunID:       20,
		Name:        "b",
	}, Config{Versions: fixed(b), DiskState: held})

	return x, y
}

// versionPairs returns the combinations of version ranges that occur during a rolling upgrade to the next version.
func versionPairs() map[string][2]version.Range {
	this := version.Supported()
	next := version.Range{Lowest: this.Highest, Highest: this.Highest + 1}
	return map[string][2]version.Range{
		"this and this": {this, this},
		"this and next": {this, next},
		"next and this": {next, this},
	}
}

// For every combination of versions, members exchange messages and snapshots in both directions, and record each
// other's run IDs.
func TestMixedVersions(t *testing.T) {
	for name, protocol := range versionPairs() {
		t.Run(name, func(t *testing.T) {
			a, b := startTwo(t, protocol[0], protocol[1], 5, DiskState{})
			a.SetPeers([]Peer{{ID: 2, Addresses: []string{b.address}}})
			b.SetPeers([]Peer{{ID: 1, Addresses: []string{a.address}}})
			if incarnation := await(t, "a connection", a.connected); incarnation != 5 {
				t.Errorf("connected to incarnation %d, want 5", incarnation)
			}

			// Send one message in each direction.
			a.Send([]raft.Message{{
				From:            1,
				To:              2,
				FromIncarnation: 1,
				Term:            3,
				Body:            raft.TimeoutNow{},
			}})

			await(t, "a message", b.received)
			await(t, "the connection from b to a", b.connected)

			b.Send([]raft.Message{{
				From:            2,
				To:              1,
				FromIncarnation: 5,
				Term:            3,
				Body:            raft.VoteReply{Granted: true},
			}})

			await(t, "an answer", a.received)

			// Send one snapshot in each direction.
			for from, to := range map[*testMember]*testMember{a: b, b: a} {
				to.snapshot = func(c io.ReadWriter) error { _, err := io.ReadFull(c, make([]byte, 4)); return err }
				err := from.SendSnapshot(t.Context(), to.self().Member, func(c io.ReadWriter) error {
					_, err := c.Write([]byte("data"))
					return err
				})
				if err != nil {
					t.Error(err)
				}
			}

			// a has recorded b's run ID (20) and b has recorded a's (10). b's vote has also shown a that b is in term
			// 3.
			runIDs := [2]uint64{20, 10}
			if got := [2]uint64{a.handshaker.records.of(2).RunID, b.handshaker.records.of(1).RunID}; got != runIDs {
				t.Errorf("known run IDs are %v, want %v", got, runIDs)
			}
			record := a.handshaker.records.of(2)
			if record.Incarnation != 5 {
				t.Errorf("recorded incarnation of member 2 = %d, want 5", record.Incarnation)
			}
			if record.Reported.Term != 3 {
				t.Errorf("recorded term of member 2 = %d, want 3", record.Reported.Term)
			}
		})
	}
}

// A member that runs on an older copy of its volume is detected, whichever side dials.
func TestOlderCopyWithMixedVersions(t *testing.T) {
	for name, protocol := range versionPairs() {
		for _, dials := range []bool{true, false} {
			t.Run(fmt.Sprint(name, " dials ", dials), func(t *testing.T) {
				// Member 2 runs as incarnation 4, but a has already seen incarnation 5.
				a, old := startTwo(t, protocol[0], protocol[1], 4, DiskState{})
				a.handshaker.records.update(Identity{Member: 2, Incarnation: 5, RunID: 50}, ReportedState{})
				old.setKnownAddresses(1, a.address)
				from, to := old, a
				if !dials {
					from, to = a, old
				}

				c, _, err := from.connect(t.Context(), kindMessages, to.address, to.self().Member)
				if c != nil {
					c.Close()
				}
				if err == nil {
					t.Fatal("the handshake with the older copy succeeded, want an error")
				}

				await(t, "the call of RolledBack", old.rolledBack)
			})
		}
	}
}

// A member without a cluster joins the dialer's cluster with every combination of versions. If it declines to join, the
// dialer receives the reason.
func TestJoinWithMixedVersions(t *testing.T) {
	for name, protocol := range versionPairs() {
		for _, willing := range []bool{true, false} {
			a := startWith(t, Identity{
				Member:      1,
				Cluster:     9,
				Incarnation: 1,
				RunID:       10,
				Name:        "a",
			}, Config{Versions: fixed(protocol[0])})

			unjoined := Identity{Member: 2, Incarnation: 1, RunID: 20, Name: "b"}
			b := startWith(t, unjoined, Config{Versions: fixed(protocol[1])})
			joined := make(chan raft.ClusterID, 10)

			b.join = func(c raft.ClusterID) error {
				joined <- c
				if !willing {
					return errors.New("joined another cluster")
				}
				return nil
			}

			c, _, err := a.connect(t.Context(), kindMessages, b.address, 2)
			if c != nil {
				c.Close()
			}
			if willing && err != nil {
				t.Errorf("%s: connect to a member that joins: error = %v, want nil", name, err)
			}
			if !willing && (err == nil || !strings.Contains(err.Error(), "has not joined")) {
				t.Errorf("%s: connect to a member that declines: error = %v, want \"has not joined\"", name, err)
			}
			if len(joined) != 1 {
				t.Errorf("%s: Join was called %d times, want once", name, len(joined))
			}
		}
	}
}

func fixed(r version.Range) func() version.Range { return func() version.Range { return r } }

// If two members have no version in common, the error on each side specifies which member must run which release.
func TestNoCommonVersion(t *testing.T) {
	// A version is 0xMAJOR_MINOR. One member supports 1.3 to 1.4, and the other 1.5 to 1.6.
	old := version.Range{Lowest: 0x01_03, Highest: 0x01_04}
	finalized := version.Range{Lowest: 0x01_05, Highest: 0x01_06}
	a, b := startTwo(t, old, finalized, 1, DiskState{})

	_, _, err := a.connect(t.Context(), kindMessages, b.address, 2)
	if !errors.Is(err, ErrHandshake) || !strings.Contains(err.Error(), "run Raftsman 1.5 on this member") {
		t.Errorf("the old member dials and gets %v, want a handshake error that says to upgrade this member", err)
	}
	_, _, err = b.connect(t.Context(), kindMessages, a.address, 1)
	if !errors.Is(err, ErrHandshake) || !strings.Contains(err.Error(), "run Raftsman 1.5 on that member") {
		t.Errorf("the new member dials and gets %v, want a handshake error that says to upgrade that member", err)
	}
}

// The acceptor takes no Raft message before the dialer's last-seen message, and refuses a dialer if it has already seen
// a later incarnation of that member.
func TestLastSeenComesFirst(t *testing.T) {
	a := start(t, Identity{
		Member:      1,
		Cluster:     9,
		Incarnation: 1,
		RunID:       10,
		Name:        "a",
	}, nil)

	a.handshaker.records.update(Identity{Member: 2, Incarnation: 5, RunID: 50}, ReportedState{})

	// Send garbage and a Raft message in place of the last-seen message.
	c := dialHello(t, a)
	if _, err := c.Write(frames(t, bytes.Repeat([]byte{1}, len(new(lastSeen).encode())))); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Read(make([]byte, 1)); err == nil {
		t.Error("the acceptor answered without a valid last-seen message, want the connection closed")
	}

	// Complete the handshake as incarnation 4, although incarnation 5 has been seen.
	c = dialHello(t, a)
	stale := lastSeen{RunID: 40}
	if _, err := c.Write(stale.encode()); err != nil {
		t.Fatal(err)
	}

	r, err := readLastSeen(c)
	if err != nil {
		t.Fatal(err)
	}
	if r.Refusal != refusedRollback {
		t.Errorf("Refusal = %d, want refusedRollback (%d)", r.Refusal, refusedRollback)
	}
	if r.RunID != 10 {
		t.Errorf("RunID = %d, want 10", r.RunID)
	}
	if r.Record.Incarnation != 5 {
		t.Errorf("Record.Incarnation = %d, want 5", r.Record.Incarnation)
	}

	// A message after the refusal is not delivered either.
	_, _ = c.Write(frames(t, nil)) // may fail, because the connection may be closed already
	if _, err := c.Read(make([]byte, 1)); err == nil {
		t.Error("Read after a refusal succeeded, want the connection closed")
	}
	if len(a.received) > 0 {
		t.Errorf("received %+v from a refused dialer, want no message", <-a.received)
	}
}

// dialHello opens a connection as incarnation 4 of member 2, exchanges hellos, and requires that it is accepted.
func dialHello(t *testing.T, to *testMember) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", to.address)
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { c.Close() })
	h := hello{
		kind:     kindMessages,
		versions: version.Supported(),
		Identity: Identity{Member: 2, Cluster: 9, Incarnation: 4, Name: "b"},
		intended: 1,
	}

	if err := c.SetDeadline(time.Now().Add(10 * time.Second)); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Write(h.encode()); err != nil {
		t.Fatal(err)
	}

	answer, err := readHello(c)
	if err != nil || answer.kind != kindAccepted || answer.versions != version.Supported() {
		t.Fatalf("the answer to the hello is %+v with error %v, want accepted with the supported versions", answer, err)
	}
	return c
}

// frames returns the bytes in before, followed by the frame of one Raft message.
func frames(t testing.TB, before []byte) []byte {
	t.Helper()
	enc := newEncoder()
	if err := enc.add(raft.Message{Term: 3, FromIncarnation: 4, Body: raft.TimeoutNow{}}); err != nil {
		t.Fatal(err)
	}
	return append(before, enc.buf.Bytes()...)
}
