package transport

import (
	"cmp"
	"context"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/clustertime"
	"raftsman.dev/node/replication/handover"
	"raftsman.dev/node/version"
)

// Handler receives messages and events from the transport's goroutines. Methods without a context parameter must return
// quickly, except for ReceiveSnapshot.
type Handler interface {
	// Receive queues messages. An error means that one of the messages is invalid, and closes the connection.
	Receive(msgs []raft.Message) error
	// AwaitReceived returns once the queued messages have been processed.
	AwaitReceived(ctx context.Context) error
	// Answer answers a question from another member's Poll.
	Answer(ctx context.Context, from raft.MemberID, q raft.Question) (raft.Answer, error)
	// Connected reports that this member has opened a connection to the given incarnation of a peer.
	Connected(peer raft.MemberID, incarnation raft.Incarnation)
	// Accepted reports that a peer has opened a message connection to this member. Earlier messages from that peer may
	// have been lost.
	Accepted(peer raft.MemberID)
	// Unreachable reports that messages to a peer were dropped, or may have been lost with a connection.
	Unreachable(peer raft.MemberID)
	// PeerStopped reports that a peer's process seems to have exited. It is called after the last Receive with that
	// peer's messages. It may be a false alarm, and it is not called if the peer's machine or the network fails.
	PeerStopped(peer raft.MemberID)
	// Join makes this member, which has no cluster yet, durably join the given cluster. It returns an error if the
	// member does not join.
	Join(cluster raft.ClusterID) error
	// ReceiveSnapshot receives a snapshot from a member, and may both read from and write to the connection. It returns
	// nil once the snapshot is durable on this member. There is at most one call per sender at a time.
	ReceiveSnapshot(from raft.MemberID, connection io.ReadWriter) error
	// RolledBack is called, possibly more than once, when a trusted peer has seen a newer state of this member than its
	// volume holds. The transport has already isolated itself (see Isolate).
	RolledBack(reason error)
	// Copied is called, possibly more than once, when a trusted peer refuses this member because another process with
	// the same member ID answers at the expected address. The transport has already isolated itself.
	Copied(reason error)
}

// Config configures a transport.
type Config struct {
	// Self returns the current identity of this member.
	Self     func() Identity
	Listener net.Listener
	Handler  Handler
	// Versions returns the range of cluster versions that this member can currently work with, from the version that it
	// has applied to the highest that it supports. If nil, version.Supported is used.
	Versions func() version.Range
	// DiskState describes what this member's disk held at startup.
	DiskState DiskState
	// Committed returns a committed index, and a term no earlier than the term in which this member learned of the
	// commit. If nil, rollback detection does not compare log indexes.
	Committed func() (raft.Index, raft.Term)
	// Dial opens a connection. It must resolve host names on every call.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// Discover returns additional addresses at which members may answer. It may be nil.
	Discover func(ctx context.Context) ([]string, error)
	// DynamicAddresses is set if members get new IP addresses in ordinary operation, as Pods do. See recordMove.
	DynamicAddresses bool
	// Describe returns this member's reply to RequestDescription, which must be smaller than 1 MiB. If nil, such
	// requests fail.
	Describe func(ctx context.Context) ([]byte, error)
	// ReceiveBytes limits the total size of the large frames, from all peers, that are being read or are waiting for
	// the handler. A frame above this size is read alone. The default is 16 MiB.
	ReceiveBytes int64
	// PingInterval is the time between two pings on a connection. It must be at least half of the election timeout. The
	// default is MinPingInterval.
	PingInterval time.Duration
	// Clock answers the peers' time requests, and receives their answers. The default measures nothing.
	Clock *clustertime.Clock
	// Log receives debug messages, and Warn receives messages about rejected input.
	Log, Warn func(message string, keysAndValues ...any)

	// Tests set these to override the constants with the same names.
	idleTimeout  time.Duration
	frameTimeout time.Duration
}

// Size limits for sending.
const (
	// A queue is full when it reaches either limit. The limits bound the memory that a slow peer can tie up.
	maxQueueBytes    = 64 << 20
	maxQueueMessages = 8192
	// Once there are maxNonMembers peers, further senders outside the membership are rejected. Any dialer can become
	// such a peer, so their queues together may hold only as much as one member's queue.
	maxNonMembers          = 64
	maxNonMemberQueueBytes = maxQueueBytes / maxNonMembers
	// Encoded frames are written out once they reach maxWriteBytes, so that a full queue is never copied as a whole.
	maxWriteBytes = 1 << 20
)

// Time limits.
const (
	dialTimeout        = 5 * time.Second // including TLS; Config.Dial should give up sooner without an answer
	helloTimeout       = 5 * time.Second
	writeTimeout       = 5 * time.Second  // for writing a pong
	streamTimeout      = 30 * time.Second // for a snapshot transfer without progress
	identityTimeout    = time.Second      // for an identity request; short because a dialer may be waiting
	frameTimeout       = 10 * time.Second // from a frame's header to its end
	idleTimeout        = time.Minute      // for an accepted connection; a live dialer sends pings
	maxIncarnationLead = time.Hour        // how far an unverified incarnation may be ahead of our clock
	minBackoff         = 50 * time.Millisecond
	maxBackoff         = time.Second
)

// Peer is a member to connect to.
type Peer struct {
	ID        raft.MemberID
	Addresses []string // hints, tried in order
}

// PeerStatus is the state of the connection to a peer.
type PeerStatus struct {
	ID raft.MemberID
	// Connected is set if this member can send messages to the peer. Inbound is set if the peer can send messages to
	// this member. Each direction has its own connections, which the sender opens.
	Connected bool
	Inbound   bool
	Address   string // the known address at which the peer last answered
	// Verified is set once the connected process has answered at a known address; see unknown_address.go.
	Verified bool
	// ClientURLs are the comma-separated client URLs that the peer sent in the last successful handshake.
	ClientURLs string
	// Name and Versions come from the same handshake. See Config.Versions.
	Name     string
	Versions version.Range
	// Downtime is how long the peer has been disconnected, and Failure is the reason. Both are zero while it is
	// connected.
	Downtime time.Duration
	Failure  string
	// Incompatible is set if Failure is a version mismatch.
	Incompatible bool
	// Obstacle classifies Failure if a dial failed.
	Obstacle Obstacle
	// Occupant is the member that answered the last dial in place of the peer, if any.
	Occupant Occupant
	Contact  Contact
}

// Transport carries messages between this member and its peers.
//
// Lock order: records.mu, Transport.mu, peer.mu, contactRecord.mu. Handler methods are never called with these locks
// held.
type Transport struct {
	cfg  Config
	ctx  context.Context
	stop context.CancelFunc
	wg   sync.WaitGroup

	created time.Time     // see clock
	report  atomic.Uint64 // the latency report set by Report, encoded as in a ping

	handshaker handshaker
	streams    streams
	budget     *semaphore.Weighted // Config.ReceiveBytes of memory for large frames
	polling    sync.Mutex          // see pollForDialer
	requests   *handover.Listener

	etcdCaller atomic.Pointer[string] // see EtcdCaller

	messages, writes atomic.Uint64
	mu               struct {
		sync.Mutex
		peers         map[raft.MemberID]*peer
		lastAddresses map[raft.MemberID]string   // the known address at which each member last answered
		conns         map[net.Conn]raft.MemberID // accepted connections and their senders; 0 until admitted
		callers       []string                   // see Callers
		inquirers     []string                   // see Inquirers
		closed        bool
	}
}

// New returns a transport and starts accepting connections.
func New(cfg Config) *Transport {
	cfg.setDefaults()
	t := &Transport{cfg: cfg, created: time.Now(), budget: semaphore.NewWeighted(cfg.ReceiveBytes)}
	t.ctx, t.stop = context.WithCancel(context.Background())

	t.handshaker = handshaker{
		cfg:     &t.cfg,
		poll:    t.pollForDialer,
		records: records{isPeer: t.isPeer, byMember: map[raft.MemberID]PeerRecord{}},
	}
	t.requests = handover.NewListener(t.ctx, cfg.Listener.Addr())
	t.streams.byMember = map[raft.MemberID]*stream{}
	t.mu.peers = map[raft.MemberID]*peer{}
	t.mu.lastAddresses = map[raft.MemberID]string{}
	t.mu.conns = map[net.Conn]raft.MemberID{}

	t.wg.Go(t.accept)
	return t
}

func (c *Config) setDefaults() {
	if c.Versions == nil {
		c.Versions = version.Supported
	}
	if c.Clock == nil {
		c.Clock = clustertime.New(0, clustertime.System(time.Now))
	}
	if c.Log == nil {
		c.Log = func(string, ...any) {}
	}
	if c.Warn == nil {
		c.Warn = c.Log
	}

	c.ReceiveBytes = cmp.Or(c.ReceiveBytes, 16<<20)
	c.idleTimeout = cmp.Or(c.idleTimeout, idleTimeout)
	c.frameTimeout = cmp.Or(c.frameTimeout, frameTimeout)
	c.PingInterval = cmp.Or(c.PingInterval, MinPingInterval)
}

func (t *Transport) isPeer(id raft.MemberID) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.mu.peers[id] != nil
}

// SetPeers sets the members to connect to. An entry for this member is ignored.
func (t *Transport) SetPeers(peers []Peer) {
	t.mu.Lock()
	defer t.mu.Unlock()

	self := t.cfg.Self().Member
	for _, p := range t.mu.peers {
		p.isMember = false
	}

	for _, x := range peers {
		if x.ID == self || t.mu.closed {
			continue
		}
		p := t.ensureLocked(x.ID)
		p.isMember, p.hints = true, slices.Clone(x.Addresses)
	}

	t.sweepLocked()
}

// ensureLocked returns the peer with the given ID, creating and starting it if necessary.
func (t *Transport) ensureLocked(id raft.MemberID) *peer {
	p := t.mu.peers[id]
	if p == nil {
		p = newPeer(t, id)
		t.mu.peers[id] = p
		t.wg.Go(p.run)
	}
	return p
}

// sweepLocked stops peers that are not in the membership and have no connection to this member. A connected peer still
// needs replies: it may be a leader that is not in this member's membership yet, or a removed member that has to learn
// of its removal.
func (t *Transport) sweepLocked() {
	senders := t.sendersLocked()
	for id, p := range t.mu.peers {
		if !p.isMember && !senders[id] {
			p.cancel()
			delete(t.mu.peers, id)
		}
	}
}

// sendersLocked returns the set of members that have a message connection to this member.
func (t *Transport) sendersLocked() map[raft.MemberID]bool {
	senders := map[raft.MemberID]bool{}
	for _, id := range t.mu.conns {
		senders[id] = true
	}
	return senders
}

// Send queues messages for their receivers and never blocks. If a message cannot be queued, Send drops it and calls
// Handler.Unreachable.
func (t *Transport) Send(msgs []raft.Message) {
	for len(msgs) > 0 {
		// Consecutive messages to one peer are queued together, so that they can share one write.
		to := msgs[0].To
		n := 1
		for n < len(msgs) && msgs[n].To == to {
			n++
		}

		if p, maxBytes := t.queueOf(to); p != nil {
			p.send(msgs[:n], maxBytes)
		}
		msgs = msgs[n:]
	}
}

// queueOf returns the peer with the given ID, or nil, and the size limit for its queues.
func (t *Transport) queueOf(id raft.MemberID) (p *peer, maxBytes int) {
	t.mu.Lock()
	defer t.mu.Unlock()

	p = t.mu.peers[id]
	if p != nil && !p.isMember {
		return p, maxNonMemberQueueBytes
	}
	return p, maxQueueBytes
}

// Peers returns the status of all peers, sorted by ID.
func (t *Transport) Peers() []PeerStatus {
	t.mu.Lock()
	defer t.mu.Unlock()

	var all []PeerStatus
	senders := t.sendersLocked()
	for id, p := range t.mu.peers {
		status := p.status()
		status.Inbound = senders[id]
		status.Address = t.mu.lastAddresses[id]
		all = append(all, status)
	}
	slices.SortFunc(all, func(a, b PeerStatus) int { return cmp.Compare(a.ID, b.ID) })
	return all
}

// Close closes all connections and waits for all goroutines. It returns the error from closing the listener.
func (t *Transport) Close() error {
	t.Isolate()
	err := t.cfg.Listener.Close()
	t.wg.Wait()
	return err
}

// Isolate closes all connections and prevents new ones, except those that Poll opens.
func (t *Transport) Isolate() {
	t.mu.Lock()
	t.mu.closed = true
	for c := range t.mu.conns {
		c.Close()
	}
	t.mu.Unlock()
	t.stop()
}
