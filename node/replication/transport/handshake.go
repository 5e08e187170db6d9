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

// This file defines the two handshake messages, hello and lastSeen, and the checks on a hello. handshaker.go performs
// the exchange, and doc.go specifies the wire format.

const handshakeMagic = "RAFTPEER"

// The hello kinds. These values are part of the wire format and must not change. The dialer's hello specifies the
// purpose of the connection, and the answer is kindAccepted or kindRefused.
const (
	kindMessages    = 1 // Raft messages
	kindSnapshot    = 2 // one snapshot
	kindIdentity    = 3 // only to learn which member answers at an address
	kindRequests    = 4 // client requests that a follower forwards
	kindQuestion    = 5 // one raft.Question
	kindDescription = 6 // only to get the member's description
	kindAccepted    = 128
	kindRefused     = 129
)

// isInquiry reports whether a connection kind only asks a member for information about itself. Any dialer may do that,
// and the dialer's incarnation is not recorded.
func isInquiry(kind uint8) bool { return kind == kindIdentity || kind == kindDescription }

// refusal is the reason why a handshake was refused.
type refusal uint8

const (
	notRefused refusal = iota
	refusedMember
	refusedCluster
	refusedVersion
	refusedBusy      // reserved for later versions; this version never sends it
	refusedRollback  // only in a last-seen message
	refusedDuplicate // another process with the dialer's member ID answers at that member's address
)

// ErrHandshake is returned if a member other than the intended one answers, or if either side refuses the connection.
var ErrHandshake = errors.New("handshake failed")

// VersionError reports that a handshake failed because one of the two members is too old for the cluster version. The
// text specifies that member and the release that it must run.
type VersionError string

func (e VersionError) Error() string { return string(e) }

// Identity describes a member in the handshake.
type Identity struct {
	Member      raft.MemberID
	Cluster     raft.ClusterID
	Incarnation raft.Incarnation
	RunID       uint64 // a random number generated at process start; sent in the last-seen message
	Name        string
	// Address is the address at which the member says that peers can reach it. It is only a hint.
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

	// unknownAddress is not sent. It is set in an answer if the dialed address came only from the peer itself, and not
	// from the membership or discovery. Such an answer is not trusted yet.
	unknownAddress string
}

// isUnjoined reports whether h is an answer that refuses the dialer because the answering member has no cluster yet.
func (h *hello) isUnjoined() bool { return h.refusal == refusedCluster && h.Cluster == 0 }

// helloHeader is the fixed-size start of a hello on the wire. The three strings and a checksum follow it.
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

// readHello reads a hello. It never reads past the end of the hello, because other code reads the rest of the
// connection. Errors match ErrHandshake.
func readHello(r io.Reader) (hello, error) {
	var read bytes.Buffer // for the checksum
	r = io.TeeReader(r, &read)

	var head helloHeader
	if err := binary.Read(r, binary.LittleEndian, &head); err != nil {
		return hello{}, fmt.Errorf("%w: %w", ErrHandshake, err)
	}
	if isEtcdRequest(read.Bytes()) {
		return hello{}, fmt.Errorf("%w: %w", ErrHandshake, errEtcd)
	}
	// Check the magic first. If the other side speaks another protocol, the lengths are garbage, and waiting for that
	// many bytes could last until the timeout.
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

// lastSeen is the message that each side sends after an accepted hello. It holds the sender's run ID and the sender's
// record of the receiver. The fields are sent in declaration order.
type lastSeen struct {
	RunID   uint64
	Record  PeerRecord
	Refusal refusal // in the answer only
}

func (r *lastSeen) encode() []byte { return appendSum(encodeStruct(r)) }

func readLastSeen(r io.Reader) (lastSeen, error) { return readStruct[lastSeen](r) }

// checkHello decides whether self accepts an incoming hello. mayJoin reports that self has no cluster yet and that the
// dialer addresses self by its member ID, in which case self may join the dialer's cluster.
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
		// A new member asks whether it was added before it joins, so it does not have a cluster ID yet.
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
		if answer.isUnjoined() {
			problem = "has not joined a cluster yet"
		}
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

// describeVersions explains why a peer has no version in common with this member, and how to fix that. The text
// continues a sentence whose subject is the peer.
func describeVersions(own, peer version.Range) string {
	if peer.Highest < own.Lowest {
		return fmt.Sprintf("runs Raftsman %v, but the cluster version is %v: run Raftsman %[2]v on that member",
			peer.Highest, own.Lowest)
	}
	return fmt.Sprintf(
		"has the cluster version %v, but this member runs Raftsman %v: run Raftsman %[1]v on this member",
		peer.Lowest, own.Highest)
}
