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
	"raftsman.dev/node/replication/handover"
	"raftsman.dev/node/version"
)

// Handler receives messages and events. Goroutines of the transport call its methods. Those without a context must
// return quickly, except ReceiveSnapshot.
type Handler interface {
	// Receive queues messages. An error means that one of them is impossible, and closes the connection.
	Receive(msgs []raft.Message) error
	// AwaitReceived returns once the queued messages are handled.
	AwaitReceived(ctx context.Context) error
	// Answer answers the question of another member's Poll.
	Answer(ctx context.Context, from raft.MemberID, q raft.Question) (raft.Answer, error)
	// Connected reports the incarnation of a peer to which this member has opened a connection.
	Connected(peer raft.MemberID, incarnation raft.Incarnation)
	// Accepted reports that a peer has opened a connection for its messages. Its earlier messages may be lost.
	Accepted(peer raft.MemberID)
	// Unreachable reports that messages to a peer were dropped, or may have been lost with a connection.
	Unreachable(peer raft.MemberID)
	// PeerStopped reports that the process of a peer seems to have ended, after the last Receive of its messages. The
	// report may be false, and none is made if the peer's machine or the network fails.
	PeerStopped(peer raft.MemberID)
	// Join makes this member, which has no cluster yet, join a cluster durably. It returns an error if the member does
	// not join.
	Join(cluster raft.ClusterID) error
	// ReceiveSnapshot receives a snapshot from a member. It may read and write on the connection. It returns nil when
	// this member holds the snapshot durably. There is at most one call for each sender at a time.
	ReceiveSnapshot(from raft.MemberID, connection io.ReadWriter) error
	// RolledBack is called, possibly more than once, when a peer at a known address has seen a newer state of this
	// member than its volume holds. The transport is isolated.
	RolledBack(reason error)
	// Copied is called, possibly more than once, when a peer at a known address refuses this member because another
	// process with its member ID answers at the expected address. The transport is isolated.
	Copied(reason error)
}

// Config configures a transport.
type Config struct {
	// Self returns the current identity of this member.
	Self     func() Identity
	Listener net.Listener
	Handler  Handler
	// Versions returns the cluster versions with which this member can work now: from the one that it has applied to
	// the highest that it supports. nil means version.Supported.
	Versions func() version.Range
	// DiskState is what the disk of this member held when its incarnation began.
	DiskState DiskState
	// Committed returns a committed index, and the term in which this member learned that it is committed, or a later
	// one. If nil, durable entries are not compared.
	Committed func() (raft.Index, raft.Term)
	// Dial opens a connection and resolves names at every call.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// Discover returns additional addresses at which members may answer. nil means none.
	Discover func(ctx context.Context) ([]string, error)
	// Describe returns what RequestDescription receives from this member, less than 1 MiB. If nil, such requests fail.
	Describe func(ctx context.Context) ([]byte, error)
	// ReceiveBytes bounds the large frames of all peers that are being read or wait for the handler. A frame above this
	// size is read alone. Default 16 MiB.
	ReceiveBytes int64
	// PingInterval is the time between two pings on a connection. It must be at least half of the election timeout.
	// Default MinPingInterval.
	PingInterval time.Duration
	// Log receives debug messages, and Warn those about rejected input.
	Log, Warn func(message string, keysAndValues ...any)

	// Zero for the constants of these names.
	idleTimeout  time.Duration
	frameTimeout time.Duration
}

// The limits of the sending side.
const (
	// A queue is full at either limit. They bound the memory that a slow peer costs.
	maxQueueBytes    = 64 << 20
	maxQueueMessages = 8192
	// With maxNonMembers peers, no further sender outside the membership is accepted. Any dialer can become such a
	// peer, so all of them together may queue only as much as one member.
	maxNonMembers          = 64
	maxNonMemberQueueBytes = maxQueueBytes / maxNonMembers
	// maxWriteBytes is the size at which encoded frames are written, so that a full queue is not copied as a whole.
	maxWriteBytes = 1 << 20
)

// The limits in time.
const (
	dialTimeout        = 5 * time.Second // with TLS; Config.Dial should give up sooner if nothing answers
	helloTimeout       = 5 * time.Second
	writeTimeout       = 5 * time.Second  // of a pong
	streamTimeout      = 30 * time.Second // of a snapshot without progress
	identityTimeout    = time.Second      // to find out who answers at an address; a dialer may wait in its handshake
	frameTimeout       = 10 * time.Second // from the header of a frame to its end
	idleTimeout        = time.Minute      // of an accepted connection; a dialer sends pings
	maxIncarnationLead = time.Hour        // of an incarnation over this member's clock, unless it answers at a known address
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
	ID        raft.MemberID
	Connected bool
	Address   string // the known address at which it answered last
	// ClientURLs are the client URLs that the member sent when this member last connected to it, separated by commas.
	ClientURLs string
	// Name and Versions are what it sent then; see Config.Versions.
	Name     string
	Versions version.Range
	// Downtime is for how long the peer has not been connected, and Failure says why. Both are zero while it is.
	Downtime time.Duration
	Failure  string
	// Incompatible is set if the versions are the cause of Failure.
	Incompatible bool
	// Obstacle is the kind of Failure, if a dial has failed.
	Obstacle Obstacle
	// Occupant is the member that the last dial has found instead of the peer.
	Occupant Occupant
	Contact  Contact
}

// Transport carries messages between this member and its peers.
//
// Lock order: records.mu, Transport.mu, peer.mu, contactRecord.mu. No method of the Handler is called under them.
type Transport struct {
	cfg  Config
	ctx  context.Context
	stop context.CancelFunc
	wg   sync.WaitGroup

	created time.Time     // see clock
	report  atomic.Uint64 // see Report; as in a ping

	handshaker handshaker
	streams    streams
	budget     *semaphore.Weighted // of Config.ReceiveBytes
	polling    sync.Mutex          // see pollForDialer
	requests   *handover.Listener

	messages, writes atomic.Uint64
	mu               struct {
		sync.Mutex
		peers         map[raft.MemberID]*peer
		lastAddresses map[raft.MemberID]string   // the known address at which each member answered last
		conns         map[net.Conn]raft.MemberID // accepted connections; 0 until the peer may send messages
		callers       []string                   // see Callers
		inquirers     []string                   // see Inquirers
		closed        bool
	}
}

// New returns a transport that accepts connections.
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

// SetPeers sets the members to connect to. This member itself is ignored.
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
		p.signal(controlLane) // its address may be known now
	}

	t.sweepLocked()
}

// ensureLocked returns the peer, and starts it if necessary.
func (t *Transport) ensureLocked(id raft.MemberID) *peer {
	p := t.mu.peers[id]
	if p == nil {
		p = newPeer(t, id)
		t.mu.peers[id] = p
		t.wg.Go(p.run)
	}
	return p
}

// sweepLocked stops peers that are not in the membership and have no connection to this member. A peer with a
// connection still needs answers: it may be a leader that this member's membership lacks yet, or a removed member that
// has to learn of its removal.
func (t *Transport) sweepLocked() {
	connected := map[raft.MemberID]bool{}
	for _, id := range t.mu.conns {
		connected[id] = true
	}
	for id, p := range t.mu.peers {
		if !p.isMember && !connected[id] {
			p.cancel()
			delete(t.mu.peers, id)
		}
	}
}

// Send queues messages to their receivers and never blocks. Messages that cannot be queued are dropped, and
// Handler.Unreachable is called.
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

// queueOf returns the peer with this ID, or nil, and how many bytes may wait in its queue.
func (t *Transport) queueOf(id raft.MemberID) (p *peer, maxBytes int) {
	t.mu.Lock()
	defer t.mu.Unlock()

	p = t.mu.peers[id]
	if p != nil && !p.isMember {
		return p, maxNonMemberQueueBytes
	}
	return p, maxQueueBytes
}

// Peers returns the status of all peers in order of ID.
func (t *Transport) Peers() []PeerStatus {
	t.mu.Lock()
	defer t.mu.Unlock()
	var all []PeerStatus
	for id, p := range t.mu.peers {
		status := p.status()
		status.Address = t.mu.lastAddresses[id]
		all = append(all, status)
	}
	slices.SortFunc(all, func(a, b PeerStatus) int { return cmp.Compare(a.ID, b.ID) })
	return all
}

// Close closes all connections and waits for all goroutines. It returns the error of the listener's Close.
func (t *Transport) Close() error {
	t.Isolate()
	err := t.cfg.Listener.Close()
	t.wg.Wait()
	return err
}

// Isolate closes all connections and prevents new ones, except for Poll.
func (t *Transport) Isolate() {
	t.mu.Lock()
	t.mu.closed = true
	for c := range t.mu.conns {
		c.Close()
	}
	t.mu.Unlock()
	t.stop()
}
