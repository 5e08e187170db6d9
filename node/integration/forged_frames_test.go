package integration

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-logr/logr/funcr"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/api/admin"
	"raftsman.dev/node"
	"raftsman.dev/node/logging"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/membership"
	"raftsman.dev/node/replication/replica"
	"raftsman.dev/node/replication/snapshot"
	"raftsman.dev/node/replication/transport"
	"raftsman.dev/node/store/command"
)

// Without TLS, any program can connect to a member's peer port and pretend to be another member. These tests check that
// the member survives such input. A peer connection begins with a handshake, and then carries frames with one Raft
// message each. A message consists of msgpack arrays, whose fields are identified only by their position.

// forger impersonates a member towards the member to. It encodes the peer protocol by hand, following the documentation
// of package transport.
type forger struct {
	t  *testing.T
	as transport.Identity
	to *nodetest.Member
}

func withChecksum(b []byte) []byte {
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)))
}

func appendIntegers(b []byte, all ...uint64) []byte {
	for _, v := range all {
		b = binary.LittleEndian.AppendUint64(b, v)
	}
	return b
}

// handshake returns the two messages that open a connection of the given kind. Each ends with a checksum:
//
//	hello       magic, kind, cluster versions 0 to 0xffff, cluster ID, sender, receiver, the sender's incarnation,
//	            and four zero bytes for no refusal, no name, no address and no client URLs
//	last-seen   the sender's run ID, seenIncarnation, and zeros for the sender's other records of the receiver
//
// An incarnation is the number of one run of a member, and seenIncarnation is the newest run of the receiver that the
// sender has seen. A number that the receiver has not reached yet accuses it of running on a rolled back volume.
func (f forger) handshake(kind byte, seenIncarnation uint64) []byte {
	hello := appendIntegers(append([]byte("RAFTPEER"), kind, 0, 0, 0xff, 0xff),
		uint64(f.as.Cluster), uint64(f.as.Member), uint64(f.to.Identity.Member), uint64(f.as.Incarnation))
	return append(withChecksum(append(hello, 0, 0, 0, 0)),
		withChecksum(append(appendIntegers(nil, f.as.RunID, seenIncarnation, 0, 0, 0, 0), 0))...)
}

// The kinds of peer connection.
const (
	connMessages = 1
	connSnapshot = 2
	connIdentity = 3 // only asks which member answers at the address
	connQuestion = 5 // asks whether a report about the dialer is true
)

// The values for the mustClose argument of send.
const (
	expectClose = true
	mayStayOpen = false
)

// The frame kinds that the tests refer to by name.
const (
	frameAppend         = 3
	frameAppendReply    = 4
	frameHeartbeat      = 5
	frameHeartbeatReply = 6
	frameForward        = 8
	frameForwardRefused = 9
	frameNotMember      = 12
	frameRepairReply    = 14
	framePing           = 16 // the last kind that a dialer sends
)

// forgedFrame holds the parts of a frame. The receiver treats trailing fields that are omitted as zero.
type forgedFrame struct {
	kind    byte
	term    uint64
	fields  array
	entries []byte
}

// array is a msgpack array of up to 15 elements: uint64, bool, short []byte, or array. The hexadecimal constants in
// appendTo are msgpack's type codes.
type array []any

func (a array) appendTo(b []byte) []byte {
	b = append(b, 0x90|byte(len(a)))
	for _, element := range a {
		switch v := element.(type) {
		case uint64:
			b = binary.BigEndian.AppendUint64(append(b, 0xcf), v)
		case bool:
			b = append(b, map[bool]byte{false: 0xc2, true: 0xc3}[v])
		case []byte:
			b = append(append(b, 0xc4, byte(len(v))), v...)
		default:
			b = v.(array).appendTo(b)
		}
	}
	return b
}

// fieldsOfEveryKind returns the fields of the messages by kind, with n for the indexes, terms, refs and counters.
func fieldsOfEveryKind(n uint64) map[byte]array {
	const reason, sum = uint64(raft.RefusedNoLeader), uint64(1)
	position := array{n, n}
	space := array{false, false}
	return map[byte]array{
		1:  {false, false, n, position},                   // VoteRequest
		2:  {false, false, n},                             // VoteReply
		3:  {position, n},                                 // Append
		4:  {n, false, position},                          // AppendReply
		5:  {n, n, space, array{n, sum}, false, false, n}, // Heartbeat
		6:  {n, space, array{n, sum}, n},                  // HeartbeatReply
		7:  {},                                            // TimeoutNow
		8:  {array{array{n, false, false, []byte{}}}},     // Forward
		9:  {array{n}, reason},                            // ForwardRefused
		10: {n},                                           // ReadRequest
		11: {n, n, reason},                                // ReadReply
		12: {n},                                           // NotMember
		13: {n, n},                                        // RepairRequest
		14: {n},                                           // RepairReply
		15: {n, position},                                 // SnapshotRequest
	}
}

// frame returns the handshake of a message connection, followed by one frame: its header, the checksum of header and
// body, and its body.
func (f forger) frame(x forgedFrame) []byte {
	envelope := array{x.term, uint64(f.as.Incarnation)}
	body := slices.Concat(envelope.appendTo(nil), x.fields.appendTo(nil), x.entries)
	head := append(binary.LittleEndian.AppendUint32(nil, uint32(len(body))), x.kind, 0, 0, 0)
	checksum := withChecksum(slices.Concat(head, body))[len(head)+len(body):]
	return slices.Concat(f.handshake(connMessages, 0), head, checksum, body)
}

// send sends data on a new connection, and returns the response once the member has closed the connection. If mustClose
// is true, the member must close the connection on its own. Otherwise send closes its write side first.
func (f forger) send(what string, data []byte, mustClose bool) string {
	f.t.Helper()
	c, err := net.Dial("tcp", f.to.Config.AdvertisePeer)
	nodetest.NoError(f.t, err)
	defer c.Close()

	nodetest.NoError(f.t, c.SetDeadline(time.Now().Add(nodetest.Timeout)))

	_, _ = c.Write(data) // the member may close the connection at any time
	if !mustClose {
		_ = c.(*net.TCPConn).CloseWrite()
	}

	answer, err := io.ReadAll(c)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		f.t.Fatalf("%s: the connection is still open, want the member to close it", what)
	}
	return string(answer)
}

func encodedEntry(index, term uint64, kind raft.EntryKind, payload []byte) []byte {
	e := raft.Entry{Index: raft.Index(index), Term: raft.Term(term), Kind: kind, Payload: payload}
	e.Seal()
	return e.AppendTo(nil)
}

// sendInvalidInputs sends inputs that no correct member could send. The member must close each connection.
func (f forger) sendInvalidInputs() {
	s := f.to.Runner.Status()
	term := uint64(s.Term)
	last := uint64(s.Last)
	garbage := []byte("garbage")
	futureID := command.ID{Origin: uint64(f.as.Member), Incarnation: math.MaxUint64, Seq: 1}
	future := command.Command{ID: futureID, Open: true}
	ref := uint64(1)          // the number that matches a refusal to its proposal
	const changeRef = 1 << 63 // the first ref of a membership change, which is never forwarded

	frames := map[string]forgedFrame{
		"an appended command that does not decode": {
			kind:    frameAppend,
			term:    term,
			fields:  array{array{last, term}, last + 1},
			entries: encodedEntry(last+1, term, raft.EntryCommand, garbage),
		},
		"a membership without voters": {
			kind:    frameAppend,
			term:    term,
			fields:  array{array{last, term}},
			entries: encodedEntry(last+1, term, raft.EntryMembership, raft.Membership{}.AppendTo(nil)),
		},
		"a forwarded command that does not decode": {
			kind:   frameForward,
			term:   term,
			fields: array{array{array{ref, false, false, garbage}}},
		},
		"a forwarded command of a later incarnation": {
			kind:   frameForward,
			term:   term,
			fields: array{array{array{ref, false, false, future.AppendTo(nil)}}},
		},
		"a refusal for an unknown reason": {
			kind:   frameForwardRefused,
			term:   term,
			fields: array{array{ref}, uint64(200)},
		},
		"a refusal of a membership change": {
			kind:   frameForwardRefused,
			term:   term,
			fields: array{array{uint64(changeRef)}, uint64(raft.RefusedNoLeader)},
		},
		"a repaired command that does not decode": {
			kind:    frameRepairReply,
			term:    term,
			entries: encodedEntry(last, term, raft.EntryCommand, garbage),
		},
	}

	// Every kind of message is invalid if its term is far ahead of the member's term.
	for kind, fields := range fieldsOfEveryKind(1) {
		frames[fmt.Sprint("a far term in kind ", kind)] = forgedFrame{kind: kind, term: 1 << 50, fields: fields}
	}

	for what, x := range frames {
		f.send(what, f.frame(x), expectClose)
	}

	// Send garbage after a valid handshake, and handshakes with impossible incarnations.
	f.send("no frame", append(f.handshake(connMessages, 0), bytes.Repeat(garbage, 9)...), expectClose)
	f.send("no snapshot", append(f.handshake(connSnapshot, 0), bytes.Repeat(garbage, 9)...), expectClose)
	f.send("no question", append(f.handshake(connQuestion, 0), bytes.Repeat(garbage, 9)...), expectClose)
	f.send("a rollback", f.handshake(connMessages, math.MaxUint64), expectClose)
	f.sendSnapshotOfAnotherMembership()
	f.as.Incarnation = math.MaxUint64
	f.send("a far incarnation", f.frame(forgedFrame{kind: frameHeartbeatReply}), expectClose)
}

// sendSnapshotOfAnotherMembership sends a snapshot whose header lists only one member, while its state lists all of
// them. The member must reject it.
func (f forger) sendSnapshotOfAnotherMembership() {
	view := f.to.Disk.Store.View()
	defer view.Close()

	start, err := replica.LogStartOf(view.Applied())
	nodetest.NoError(f.t, err)

	start.Membership.Members = start.Membership.Members[:1]
	data := bytes.NewBuffer(f.handshake(connSnapshot, 0))
	w, err := snapshot.NewWriter(data, snapshot.Meta{ID: 1, Cluster: f.as.Cluster, LogStart: start},
		snapshot.HeldChunks{})
	nodetest.NoError(f.t, errors.Join(err, view.Export(w.Chunk), w.Close()))
	if answer := f.send("a snapshot", data.Bytes(), expectClose); !strings.Contains(answer, "another membership") {
		f.t.Errorf("response to a snapshot whose header contradicts its state = %q, want \"another membership\"",
			answer)
	}
}

// An attacker without any secret impersonates members of a cluster without TLS, and sends frames of every kind. No
// member may stop or persist anything that outlasts a restart, and the cluster must serve requests afterwards.
func TestForgedFramesDoNoLastingHarm(t *testing.T) {
	t.Parallel()
	cluster := nodetest.NewCluster(t)
	names := []string{"a", "b", "c"}
	var logged sync.Map
	cluster.Bootstrap(func(cfg *node.Config) {
		cfg.Log = funcr.New(func(_, line string) { logged.Store(line, true) }, funcr.Options{})
	}, names...)

	nodetest.PutMany(t, cluster.KV("a"), 20)
	cluster.AwaitEqual()

	as := func(from, to string) forger {
		return forger{t, cluster.Member(from).PeerIdentity(), cluster.Member(to)}
	}

	// Send invalid input, and frames with huge indexes and counters, to every member.
	for i, name := range names {
		f := as(names[(i+1)%3], name)
		f.sendInvalidInputs()
		for kind := byte(1); kind <= framePing; kind++ {
			f.send("large values", f.frame(forgedFrame{
				kind:   kind,
				term:   uint64(f.to.Runner.Status().Term),
				fields: fieldsOfEveryKind(1 << 40)[kind],
			}), mayStayOpen)
		}
	}

	// Send false reports that would stop a follower: that it was removed, that its first entry conflicts with the
	// leader's, and that its state has diverged. The follower must check each report with its peers, and log the
	// refutation. The test repeats the frame until that line appears.
	const commit, read = uint64(0), uint64(0)
	const diverged = true
	space := array{false, false}
	stateHash := array{uint64(20), uint64(1)}
	for want, x := range map[string]forgedFrame{
		`"report"="removed"`:  {kind: frameNotMember, fields: array{uint64(math.MaxUint64)}},
		`"report"="conflict"`: {kind: frameAppend, entries: encodedEntry(1, 1, raft.EntryNoop, nil)},
		`"report"="diverged"`: {kind: frameHeartbeat, fields: array{commit, read, space, stateHash, diverged}},
	} {
		nodetest.Eventually(t, "the refutation of "+want, func() error {
			for line := range logged.Range {
				if line := line.(string); strings.Contains(line, "refutes") && strings.Contains(line, want) {
					return nil
				}
			}
			f := as(cluster.Leader(), cluster.Follower())
			x.term = uint64(f.to.Runner.Status().Term)
			f.send(want, f.frame(x), mayStayOpen)
			return errors.New("not logged")
		})
	}

	// No member has been harmed, and each can restart with its ID.
	cluster.AwaitReady(names...)
	for _, name := range names {
		m := cluster.Member(name)
		_, err := os.Stat(filepath.Join(m.Config.DataDir, "member", "store-damaged"))
		if err == nil {
			t.Fatalf("%s has marked its store as damaged, want no marker file", name)
		}
		if len(m.Failed()) > 0 {
			t.Fatalf("%s has failed with %v, want it to keep running", name, <-m.Failed())
		}
		if term := m.Runner.Status().Term; term > 1000 {
			t.Fatalf("term of %s = %d, want at most 1000", name, term)
		}

		cluster.Stop(name)
		for _, other := range cluster.Members() { // while the member is down, it cannot contradict a later incarnation
			f := forger{t, m.PeerIdentity(), other}
			// Incarnations are start times in milliseconds, so this one lies 30 minutes in the future.
			f.as.Incarnation += raft.Incarnation(30 * time.Minute.Milliseconds())
			f.send("a later incarnation", f.frame(forgedFrame{kind: frameAppendReply, term: 1}), mayStayOpen)
		}

		if again := cluster.Restart(name); again.Identity.Member != m.Identity.Member {
			t.Fatalf("ID of %s after a restart = %v, want %v", name, again.Identity.Member, m.Identity.Member)
		}

		cluster.AwaitReady(name)
	}

	cluster.CheckWrites("afterwards")
}

// Without TLS, anyone can send invalid frames, so they must not be able to flood the log.
func TestInvalidFramesAreLoggedAtBoundedRate(t *testing.T) {
	t.Parallel()
	var lines atomic.Int64
	log := funcr.New(func(_, line string) {
		if strings.Contains(line, "invalid input") {
			lines.Add(1)
		}
	}, funcr.Options{})
	cluster := nodetest.StartCluster(t, func(cfg *node.Config) { cfg.Log = log }, "a", "b")

	began := time.Now()
	f := forger{t, cluster.Member("a").PeerIdentity(), cluster.Member("b")}
	damaged := f.frame(forgedFrame{kind: frameAppendReply})
	damaged[len(damaged)-1]++
	for range 5 * logging.BurstLines {
		f.send("a wrong checksum", damaged, expectClose)
	}

	allowed := logging.BurstLines + int64(time.Since(began).Seconds())
	if n := lines.Load(); n == 0 || n > allowed {
		t.Errorf("logged %d lines, want 1 to %d", n, allowed)
	}
}

// A new member does not join a cluster just because an incoming connection claims to come from that cluster. It joins
// once the cluster has added it. Likewise, a member gives up its ID once the cluster has really removed it.
func TestJoinAndRemovalNeedAQuorum(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a", "b")
	cfg := cluster.NewConfig("c")
	cfg.InitialCluster = membership.InitialCluster{
		{Name: "a", Address: cluster.Config("a").ListenPeer},
		{Name: "c", Address: cfg.ListenPeer},
	}

	// Forged handshakes leave the new member unjoined.
	f := forger{t, cluster.Member("a").PeerIdentity(), cluster.Start(cfg)}
	f.send("a cluster that has not added it", f.handshake(connMessages, 0), expectClose)
	f.send("a rollback", f.handshake(connMessages, math.MaxUint64), expectClose)
	f.as.Cluster++
	f.send("another cluster", f.handshake(connMessages, 0), expectClose)
	if s := cluster.Status("c"); s.State != admin.StateUnjoined {
		t.Fatalf("State of the new member = %s, want %s", s.State, admin.StateUnjoined)
	}

	// A real addition works, and so does the real removal of a follower and of the leader.
	cluster.Join(pb.NewClusterClient(cluster.Dial("a")), "c")
	cluster.AwaitReady("c")
	for _, choose := range []func() string{cluster.Follower, cluster.Leader} {
		name := choose()
		id := cluster.Member(name).Identity.Member

		nodetest.Eventually(t, "the removal of "+name, func() error {
			if cluster.Status(name).State == admin.StateRemoved {
				return nil
			}
			_, err := cluster.Member(cluster.Leader()).Membership.Change(t.Context(),
				raft.Change{Remove: []raft.MemberID{id}})
			return errors.Join(errors.New("not reported"), err)
		})

		cluster.Stop(name)
		managed := cluster.Config(name) // without an operator, it would refuse to start
		managed.Managed = true
		managed.InitialCluster = nil
		if cluster.Start(managed).Identity.Member == id {
			t.Errorf("%s kept the removed ID %v, want a new ID", name, id)
		}

		cluster.Stop(name)
	}
}
