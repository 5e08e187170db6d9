package transport

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/version"
)

const (
	handshakeMagic = "RAFTPEER"
	handshakeFixed = 49
	maxString      = 255

	kindMessages    = 1
	kindSnapshot    = 2
	kindIdentity    = 3
	kindRequests    = 4
	kindQuestion    = 5
	kindDescription = 6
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
	Member  raft.MemberID
	Cluster raft.ClusterID
	Boot    raft.Boot
	RunID   uint64 // run ID, drawn at the start of the process; sent in the last-seen message
	Name    string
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

	unknownAddress string // not sent: the address of an answer, if only the peer itself has named it
}

func (h *hello) encode() []byte {
	b := append([]byte(handshakeMagic), h.kind)
	b = binary.LittleEndian.AppendUint16(b, uint16(h.versions.Lowest))
	b = binary.LittleEndian.AppendUint16(b, uint16(h.versions.Highest))
	for _, v := range []uint64{uint64(h.Cluster), uint64(h.Member), uint64(h.intended), uint64(h.Boot)} {
		b = binary.LittleEndian.AppendUint64(b, v)
	}

	strings := []string{clip(h.Name), clip(h.Address), clip(h.ClientURLs)}
	b = append(b, byte(h.refusal))
	for _, s := range strings {
		b = append(b, byte(len(s)))
	}

	for _, s := range strings {
		b = append(b, s...)
	}
	return appendSum(b)
}

func clip(s string) string { return s[:min(len(s), maxString)] }

func castagnoli() *crc32.Table { return crc32.MakeTable(crc32.Castagnoli) }

// appendSum appends the checksum of all bytes before it.
func appendSum(b []byte) []byte {
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli()))
}

// checkSum verifies the checksum at the end of b.
func checkSum(b []byte) error {
	content, sum := b[:len(b)-4], b[len(b)-4:]
	if binary.LittleEndian.Uint32(sum) != crc32.Checksum(content, castagnoli()) {
		return fmt.Errorf("%w: checksum does not match", ErrHandshake)
	}
	return nil
}

func readHello(r io.Reader) (hello, error) {
	b := make([]byte, handshakeFixed, handshakeFixed+3*maxString+4)
	if _, err := io.ReadFull(r, b); err != nil {
		return hello{}, fmt.Errorf("%w: %w", ErrHandshake, err)
	}

	name := handshakeFixed + int(b[46])
	address := name + int(b[47])
	urls := address + int(b[48])
	if string(b[:8]) != handshakeMagic {
		return hello{}, fmt.Errorf("%w: the other side does not use the peer protocol of Raftsman", ErrHandshake)
	}

	b = b[:urls+4]
	if _, err := io.ReadFull(r, b[handshakeFixed:]); err != nil {
		return hello{}, fmt.Errorf("%w: %w", ErrHandshake, err)
	}
	if err := checkSum(b); err != nil {
		return hello{}, err
	}

	u := func(at int) uint64 { return binary.LittleEndian.Uint64(b[at:]) }
	return hello{
		kind: b[8],
		versions: version.Range{
			Lowest:  version.Version(binary.LittleEndian.Uint16(b[9:])),
			Highest: version.Version(binary.LittleEndian.Uint16(b[11:])),
		},
		Identity: Identity{
			Cluster:    raft.ClusterID(u(13)),
			Member:     raft.MemberID(u(21)),
			Boot:       raft.Boot(u(37)),
			Name:       string(b[handshakeFixed:name]),
			Address:    string(b[name:address]),
			ClientURLs: string(b[address:urls]),
		},
		intended: raft.MemberID(u(29)),
		refusal:  refusal(b[45]),
	}, nil
}

// checkHello decides whether self accepts an incoming hello. adopt reports that self has no cluster yet and that the
// dialer addresses it by its member ID, so that it may join the cluster of the dialer.
func checkHello(self Identity, supported version.Range, in hello) (r refusal, adopt bool) {
	validDialer := in.Member != 0 && in.Member != self.Member && in.Boot != 0
	asksWhetherAdded := in.kind == kindQuestion && in.Cluster == 0 && self.Cluster != 0
	replicates := in.kind == kindMessages || in.kind == kindSnapshot

	switch {
	case !supported.Overlaps(in.versions):
		return refusedVersion, false
	case isInquiry(in.kind):
		return notRefused, false
	case in.intended != self.Member || !validDialer:
		return refusedMember, false
	case asksWhetherAdded:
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
		problem = fmt.Sprintf("has seen a newer start of this member than boot %d, "+
			"or another process with the same boot", self.Boot)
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
