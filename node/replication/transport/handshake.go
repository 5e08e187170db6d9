package transport

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/version"
)

const handshakeMagic = "RAFTPEER"

// The kinds of a hello, frozen. The dialer names the purpose of the connection, and the answer has one of the last two.
// doc.go describes the whole exchange.
const (
	kindMessages    = 1 // Raft messages
	kindSnapshot    = 2 // one snapshot
	kindIdentity    = 3 // only to learn which member answers at an address
	kindRequests    = 4 // requests of clients that a follower forwards
	kindQuestion    = 5 // one raft.Question
	kindDescription = 6 // only to get the member's description
	kindAccepted    = 128
	kindRefused     = 129
)

// isInquiry reports whether a connection only requests what a member says about itself. Any dialer may do that, and
// nothing is recorded about it.
func isInquiry(kind uint8) bool { return kind == kindIdentity || kind == kindDescription }

// refusal is the reason why a handshake was refused.
type refusal uint8

const (
	notRefused refusal = iota
	refusedMember
	refusedCluster
	refusedVersion
	refusedBusy      // for later versions: this one does not send it
	refusedRollback  // only in a last-seen message
	refusedDuplicate // another process with the member ID of the dialer answers at its address
)

// ErrHandshake: another member answers than the intended one, or one side refuses the connection.
var ErrHandshake = errors.New("handshake failed")

// VersionError says that a handshake has failed because one of the two members is too old for the cluster version. It
// names that member and the release to run.
type VersionError string

func (e VersionError) Error() string { return string(e) }

// Identity describes a member in the handshake.
type Identity struct {
	Member      raft.MemberID
	Cluster     raft.ClusterID
	Incarnation raft.Incarnation
	RunID       uint64 // run ID, drawn at the start of the process; sent in the last-seen message
	Name        string
	// Address is the address at which peers reach the member. It is a hint.
	Address string
	// ClientURLs are the URLs for clients, separated by commas.
	ClientURLs string
}

// hello is the message that each side sends in the handshake.
type hello struct {
	kind     uint8
	versions version.Range // see Config.Versions
	Identity
	intended raft.MemberID
	refusal  refusal

	// unknownAddress is not sent. In an answer, it is the address that was dialed if neither the membership nor
	// discovery names that address, but only an earlier hello of the peer. Such an answer is not trusted yet.
	unknownAddress string
}

// helloHeader is how a hello begins on the wire. The three strings and a checksum follow.
type helloHeader struct {
	Magic            [len(handshakeMagic)]byte
	Kind             uint8
	Versions         version.Range
	Cluster          raft.ClusterID
	Member           raft.MemberID
	Intended         raft.MemberID
	Incarnation      raft.Incarnation
	Refusal          refusal
	NameLength       uint8
	AddressLength    uint8
	ClientURLsLength uint8
}

func (h *hello) encode() []byte {
	name := clip(h.Name)
	address := clip(h.Address)
	urls := clip(h.ClientURLs)

	b := encodeStruct(helloHeader{
		Magic:            [len(handshakeMagic)]byte([]byte(handshakeMagic)),
		Kind:             h.kind,
		Versions:         h.versions,
		Cluster:          h.Cluster,
		Member:           h.Member,
		Intended:         h.intended,
		Incarnation:      h.Incarnation,
		Refusal:          h.refusal,
		NameLength:       uint8(len(name)),
		AddressLength:    uint8(len(address)),
		ClientURLsLength: uint8(len(urls)),
	})
	return appendSum(append(b, name+address+urls...))
}

// clip shortens a string so that its length fits into one byte.
func clip(s string) string { return s[:min(len(s), math.MaxUint8)] }

// readHello reads no byte beyond the hello, because other code reads the rest of the connection. Errors match
// ErrHandshake.
func readHello(r io.Reader) (hello, error) {
	var read bytes.Buffer // for the checksum
	r = io.TeeReader(r, &read)

	var head helloHeader
	if err := binary.Read(r, binary.LittleEndian, &head); err != nil {
		return hello{}, fmt.Errorf("%w: %w", ErrHandshake, err)
	}
	// In another protocol the lengths mean nothing, and waiting for that many bytes could last until the timeout.
	if string(head.Magic[:]) != handshakeMagic {
		return hello{}, fmt.Errorf("%w: the other side does not use the peer protocol of Raftsman", ErrHandshake)
	}

	name := make([]byte, head.NameLength)
	address := make([]byte, head.AddressLength)
	urls := make([]byte, head.ClientURLsLength)
	for _, part := range [][]byte{name, address, urls, make([]byte, sumSize)} {
		if _, err := io.ReadFull(r, part); err != nil {
			return hello{}, fmt.Errorf("%w: %w", ErrHandshake, err)
		}
	}
	if _, err := cutSum(read.Bytes()); err != nil {
		return hello{}, err
	}

	return hello{
		kind:     head.Kind,
		versions: head.Versions,
		Identity: Identity{
			Cluster:     head.Cluster,
			Member:      head.Member,
			Incarnation: head.Incarnation,
			Name:        string(name),
			Address:     string(address),
			ClientURLs:  string(urls),
		},
		intended: head.Intended,
		refusal:  head.Refusal,
	}, nil
}

// lastSeen is the message after an accepted hello: the run ID of the sender, and what it has seen of the receiver.
// The fields are sent in this order.
type lastSeen struct {
	RunID   uint64
	Record  PeerRecord
	Refusal refusal // in the answer only
}

func (r *lastSeen) encode() []byte { return appendSum(encodeStruct(r)) }

func readLastSeen(r io.Reader) (lastSeen, error) { return readStruct[lastSeen](r) }

// checkHello decides whether self accepts an incoming hello. mayJoin reports that self has no cluster yet and that the
// dialer addresses it by its member ID, so that it may join the cluster of the dialer.
func checkHello(self Identity, supported version.Range, in hello) (r refusal, mayJoin bool) {
	validDialer := in.Member != 0 && in.Member != self.Member && in.Incarnation != 0
	asksWhetherAdded := in.kind == kindQuestion && in.Cluster == 0 && self.Cluster != 0
	replicates := in.kind == kindMessages || in.kind == kindSnapshot

	switch {
	case !supported.Overlaps(in.versions):
		return refusedVersion, false
	case isInquiry(in.kind):
		return notRefused, false
	case in.intended != self.Member || !validDialer:
		// A member that has lost its disk returns with the same name and address, but a new ID. It must not receive
		// the messages for its predecessor, whose votes and entries it does not have.
		return refusedMember, false
	case asksWhetherAdded:
		// A new member asks before it joins, so it cannot name the cluster yet.
		return notRefused, false
	case replicates && self.Cluster == 0 && in.Cluster != 0:
		return notRefused, true
	case in.Cluster != self.Cluster || in.Cluster == 0:
		return refusedCluster, false
	}
	return notRefused, false
}

// checkAnswer returns an error that matches ErrHandshake if the other side refuses the connection or is not the
// intended member.
func checkAnswer(answer hello, self Identity, supported version.Range, intended raft.MemberID) error {
	isIntended := intended == 0 || answer.Member == intended
	if answer.kind == kindAccepted && isIntended {
		return nil
	}

	var problem string
	switch answer.refusal {
	case refusedCluster:
		problem = fmt.Sprintf("at this address belongs to cluster %v, not %v", answer.Cluster, self.Cluster)
	case refusedVersion:
		problem = fmt.Sprintf("member %v (%s) ", answer.Member, answer.Name)
		return fmt.Errorf("%w: %w", ErrHandshake, VersionError(problem+describeVersions(supported, answer.versions)))
	case refusedRollback:
		problem = fmt.Sprintf("has seen a newer start of this member than incarnation %d, "+
			"or another process with the same incarnation", self.Incarnation)
	case refusedDuplicate:
		problem = "reports that another process with the same member ID runs at the address of this member"
	case refusedBusy:
		problem = "is busy"
	default:
		problem = fmt.Sprintf("answers at this address, not %v", intended)
	}
	return fmt.Errorf("%w: member %v (%s) %s", ErrHandshake, answer.Member, answer.Name, problem)
}

// describeVersions says of a peer why it has no version in common with this member, and what to do.
func describeVersions(own, peer version.Range) string {
	if peer.Highest < own.Lowest {
		return fmt.Sprintf("runs Raftsman %v, but the cluster version is %v: run Raftsman %[2]v on that member",
			peer.Highest, own.Lowest)
	}
	return fmt.Sprintf(
		"has the cluster version %v, but this member runs Raftsman %v: run Raftsman %[1]v on this member",
		peer.Lowest, own.Highest)
}
