package transport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"raftsman.dev/node/raft"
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
	// Connected reports the boot of a peer to which this member has opened a connection.
	Connected(peer raft.MemberID, boot raft.Boot)
	Unreachable(peer raft.MemberID)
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
	// DiskState is what the disk of this member held when its boot began.
	DiskState DiskState
	// Committed returns a committed index, and the term in which this member learned that it is committed, or a later
	// one. If nil, durable entries are not compared.
	Committed func() (raft.Index, raft.Term)
	// Dial opens a connection and resolves names at every call. nil means TCP.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// Discover returns additional addresses at which members may answer. nil means none.
	Discover func(ctx context.Context) ([]string, error)
	// ReceiveBytes bounds the large frames of all peers that are being read or wait for the handler. A frame above this
	// size is read alone. Default 16 MiB.
	ReceiveBytes int64
	// Log receives debug messages, and Warn those about rejected input.
	Log, Warn func(message string, keysAndValues ...any)

	supported                 versions      // zero for all versions that this program supports
	idleTimeout, frameTimeout time.Duration // zero for the constants of these names
}

// The limits of the transport.
const (
	maxQueueBytes    = 64 << 20
	maxWriteBytes    = 1 << 20 // encoded frames are written once they have this size
	maxQueueMessages = 8192
	maxNonMembers    = 64 // with this many peers, no further sender outside the membership is accepted
	dialTimeout      = 2 * time.Second
	helloTimeout     = 3 * time.Second
	writeTimeout     = 5 * time.Second
	streamTimeout    = 30 * time.Second
	identityTimeout  = time.Second      // for the check whether another process has the ID of a dialer
	frameTimeout     = 2 * writeTimeout // from the header of a frame to its end
	idleTimeout      = time.Minute      // a dialer sends three keep-alive frames in this time
	maxBootLead      = time.Hour        // of a boot over this member's clock, unless it answers at a known address
	minBackoff       = 50 * time.Millisecond
	maxBackoff       = time.Second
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
}

// Stats count the messages, write calls and bytes sent to peers, without snapshots.
type Stats struct{ Messages, Writes, Bytes uint64 }

// Stats returns the counters.
func (t *Transport) Stats() Stats {
	return Stats{Messages: t.messages.Load(), Writes: t.writes.Load(), Bytes: t.bytes.Load()}
}

// Transport carries messages between this member and its peers.
type Transport struct {
	cfg  Config
	ctx  context.Context
	stop context.CancelFunc
	wg   sync.WaitGroup

	handshaker handshaker
	streams    streams
	budget     *semaphore.Weighted // of Config.ReceiveBytes
	polling    sync.Mutex          // see pollForDialer
	requests   *requestListener

	messages, writes, bytes atomic.Uint64
	mu                      struct {
		sync.Mutex
		peers         map[raft.MemberID]*peer
		lastAddresses map[raft.MemberID]string   // the known address at which each member answered last
		conns         map[net.Conn]raft.MemberID // accepted connections; 0 until the peer may send messages
		closed        bool
	}
}

// New returns a transport that accepts connections.
func New(cfg Config) *Transport {
	if cfg.Dial == nil {
		d := &net.Dialer{KeepAlive: 5 * time.Second}
		cfg.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			return d.DialContext(ctx, "tcp", address)
		}
	}

	if cfg.Log == nil {
		cfg.Log = func(string, ...any) {}
	}
	if cfg.supported == (versions{}) {
		cfg.supported = supportedVersions()
	}
	if cfg.Warn == nil {
		cfg.Warn = cfg.Log
	}

	cfg.ReceiveBytes = cmp.Or(cfg.ReceiveBytes, 16<<20)
	cfg.idleTimeout, cfg.frameTimeout = cmp.Or(cfg.idleTimeout, idleTimeout), cmp.Or(cfg.frameTimeout, frameTimeout)
	t := &Transport{cfg: cfg, budget: semaphore.NewWeighted(cfg.ReceiveBytes)}
	t.ctx, t.stop = context.WithCancel(context.Background())

	t.handshaker = handshaker{
		cfg:     &t.cfg,
		poll:    t.pollForDialer,
		records: records{isPeer: t.isPeer, byMember: map[raft.MemberID]PeerRecord{}},
	}

	t.requests = newRequestListener(t.ctx, cfg.Listener.Addr())
	t.streams.byMember = map[raft.MemberID]*stream{}
	t.mu.peers = map[raft.MemberID]*peer{}
	t.mu.lastAddresses = map[raft.MemberID]string{}
	t.mu.conns = map[net.Conn]raft.MemberID{}
	t.wg.Go(t.accept)
	return t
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
		p.signal() // its address may be known now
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

// sweepLocked stops peers that are not in the membership and have no connection to this member.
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
	for i := 0; i < len(msgs); {
		j := i + 1
		for j < len(msgs) && msgs[j].To == msgs[i].To {
			j++
		}

		t.mu.Lock()
		p, limit := t.mu.peers[msgs[i].To], maxQueueBytes
		if p != nil && !p.isMember {
			limit /= maxNonMembers
		}

		t.mu.Unlock()
		if p != nil {
			p.send(msgs[i:j], limit)
		}

		i = j
	}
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

// Close closes all connections and waits for all goroutines.
func (t *Transport) Close() error {
	t.Isolate()
	err := t.cfg.Listener.Close()
	t.wg.Wait()
	return err
}

// Isolate closes all connections and prevents new ones, except those of Poll.
func (t *Transport) Isolate() {
	t.mu.Lock()
	t.mu.closed = true
	for c := range t.mu.conns {
		c.Close()
	}
	t.mu.Unlock()
	t.stop()
}

// open dials an address and verifies that the intended member answers there. 0 means any member.
func (t *Transport) open(
	ctx context.Context,
	kind uint8,
	address string,
	intended raft.MemberID,
) (net.Conn, hello, error) {
	dialCtx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()

	c, err := t.cfg.Dial(dialCtx, address)
	if err != nil {
		return nil, hello{}, err
	}

	stop := context.AfterFunc(ctx, func() { c.Close() })
	defer stop()

	answer, err := t.handshaker.dial(ctx, c, kind, intended)
	if err != nil {
		return nil, answer, errors.Join(fmt.Errorf("peer at %s: %w", address, err), c.Close())
	}
	return c, answer, nil
}

// connect is open for a known address: what the member there says in the handshake is recorded and acted on.
func (t *Transport) connect(
	ctx context.Context,
	kind uint8,
	address string,
	intended raft.MemberID,
) (net.Conn, hello, error) {
	c, answer, err := t.open(ctx, kind, address, intended)
	t.setLastAddress(answer.Member, address, err == nil)
	if err != nil {
		t.handleRefusal(answer, err)
		return nil, answer, err
	}
	t.handshaker.records.update(answer.Identity, ReportedState{})
	return c, answer, nil
}

// handleRefusal returns the claim about this member with which a handshake has failed, or 0. After a claim it isolates
// this member, which may contradict votes and acknowledgements that its volume does not contain.
func (t *Transport) handleRefusal(answer hello, err error) raft.Claim {
	switch {
	case errors.Is(err, ErrRolledBack):
		t.Isolate()
		t.cfg.Handler.RolledBack(err)
		return raft.ClaimRolledBack
	case answer.refusal == refusedDuplicate:
		t.Isolate()
		t.cfg.Handler.Copied(err)
		return raft.ClaimCopy
	}
	return 0
}

// setLastAddress records the address at which a member answered. Unless sure is set, because a connection to this
// member was made, a known address is not replaced: the answer may come from a copy of the member.
func (t *Transport) setLastAddress(id raft.MemberID, address string, sure bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if id != 0 && (sure || t.mu.lastAddresses[id] == "") {
		t.mu.lastAddresses[id] = address
	}
}

// RequestIdentity returns the identity of the member that answers at an address.
func (t *Transport) RequestIdentity(ctx context.Context, address string) (Identity, error) {
	c, answer, err := t.open(ctx, kindIdentity, address, 0)
	if err != nil {
		return Identity{}, err
	}
	return answer.Identity, c.Close()
}

// dialPeer connects to a peer. It tries the address that worked last, then the hints, then all addresses from
// discovery, then the address that the peer sent itself. It also records the addresses of other members that answer.
func (t *Transport) dialPeer(ctx context.Context, kind uint8, id raft.MemberID) (net.Conn, hello, error) {
	tried := map[string]bool{}
	errs := []error{fmt.Errorf("member %v does not answer at any known address", id)}

	try := func(addresses []string) (net.Conn, hello, bool) {
		for _, address := range addresses {
			if address == "" || tried[address] || ctx.Err() != nil {
				continue
			}
			tried[address] = true
			c, answer, err := t.connect(ctx, kind, address, id)
			if err == nil {
				return c, answer, true
			}
			errs = append(errs, err)
		}
		return nil, hello{}, false
	}

	last, hints, reported := t.addresses(id)
	if c, answer, ok := try(slices.Concat([]string{last}, hints)); ok {
		return c, answer, nil
	}

	if t.cfg.Discover != nil {
		more, err := t.cfg.Discover(ctx)
		if err != nil {
			errs = append(errs, fmt.Errorf("discover peers: %w", err))
		}
		if c, answer, ok := try(more); ok {
			return c, answer, nil
		}
	}

	if reported != "" && !tried[reported] {
		c, answer, err := t.open(ctx, kind, reported, id)
		if err == nil {
			answer.unknownAddress = reported
			return c, answer, nil
		}
		errs = append(errs, err)
	}

	return nil, hello{}, errors.Join(errs...)
}

// addresses returns the known addresses of a member: the one at which it answered last, those in the membership, and
// the one that it has sent itself.
func (t *Transport) addresses(id raft.MemberID) (last string, hints []string, reported string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if p := t.mu.peers[id]; p != nil {
		hints, reported = p.hints, p.reported
	}
	return t.mu.lastAddresses[id], hints, reported
}
