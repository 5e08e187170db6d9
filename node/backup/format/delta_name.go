package format

import (
	"cmp"
	"crypto/ed25519"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"path"
	"strings"
	"time"

	"raftsman.dev/node/version"
)

const (
	versionPrefix = ".v"
	deltaSuffix   = ".delta"
	// deltaPrefix is the readable part of a delta's name: branch, first and last revision, and the two times.
	deltaPrefix = "%d-%016d-%016d-%d-%d-"
)

// Delta is an object of the archive, as its name describes it. See the package documentation.
type Delta struct {
	// Version is the cluster version when the delta was cut. It selects the layout of the name and of the content.
	Version version.Version
	// Branch is the number of the delta's branch.
	Branch int
	// Start is the position before its first event, and End the one after its last event.
	Start, End Position
	// From and Until are the earliest and the latest time of its marks, in seconds since 1970; 0 without marks.
	From, Until int64

	// AuthVersion is the version of the users and roles at its end.
	AuthVersion uint64
	// RecipientsSum identifies the public keys to which it is encrypted.
	RecipientsSum uint32
	// EventBytes is the size of its events without compression. The time of a replay follows from it.
	EventBytes uint32
	// Previous is the ID of the delta that it continues; 0 if the writer began anew.
	Previous uint32
	// Bytes and sum are the size and the checksum of the object.
	Bytes uint32
	sum   [16]byte

	// Path is relative to the location.
	Path string
	// Stored is when the delta was written, by the clock of the store.
	Stored time.Time
	// Suspect says that the object has another size than its name, or has failed a check.
	Suspect bool
}

// packedFields are the fields of a delta's name that people need not read.
type packedFields struct {
	Start, End  Digest
	AuthVersion uint64
	Recipients  uint32
	EventBytes  uint32
	Bytes       uint32
	Previous    uint32
	Sum         [16]byte
}

// Is reports whether two deltas are the same object.
func (s Delta) Is(other Delta) bool { return s.Path == other.Path }

// Intact reports whether the listing shows nothing wrong with the delta.
func (s Delta) Intact() bool { return !s.Suspect }

// ID is how the next delta refers to this one.
func (s Delta) ID() uint32 { return binary.BigEndian.Uint32(s.sum[:]) }

// Covers reports whether the delta has the position at a revision.
func (s Delta) Covers(revision int64) bool {
	return s.Start.Revision <= revision && revision <= s.End.Revision
}

// Precedes reports whether a backup makes the delta unnecessary for all states from its own on.
func (s Delta) Precedes(m Manifest) bool {
	if s.End.Revision != m.Revision {
		return s.End.Revision < m.Revision
	}
	return s.AuthVersion <= m.AuthVersion && s.Until < m.Started.Unix()
}

// CompareDeltas orders deltas as the states at their ends have followed each other.
func CompareDeltas(a, b Delta) int {
	return cmp.Or(
		cmp.Compare(a.End.Revision, b.End.Revision),
		cmp.Compare(a.AuthVersion, b.AuthVersion),
		cmp.Compare(a.Until, b.Until),
		cmp.Compare(a.Start.Revision, b.Start.Revision),
		strings.Compare(a.Path, b.Path),
	)
}

// deltaPath returns the path at which a delta is stored.
func (k Keys) deltaPath(cluster string, s Delta) (string, error) {
	prefix := fmt.Sprintf(deltaPrefix, s.Branch, s.Start.Revision+1, s.End.Revision, s.From, s.Until)
	fields, err := binary.Append(nil, binary.BigEndian, packedFields{
		Start:       s.Start.Digest,
		End:         s.End.Digest,
		AuthVersion: s.AuthVersion,
		Recipients:  s.RecipientsSum,
		EventBytes:  s.EventBytes,
		Bytes:       s.Bytes,
		Previous:    s.Previous,
		Sum:         s.sum,
	})
	if err != nil {
		return "", err
	}

	suffix := versionPrefix + s.Version.String() + deltaSuffix
	if len(k.Recipients) > 0 {
		suffix += encryptedSuffix
	}
	fields = append(fields, k.sign(signedDelta, signedName(cluster, prefix, fields, suffix))...)
	return path.Join(cluster, ArchiveDir, prefix+base64.RawURLEncoding.EncodeToString(fields)+suffix), nil
}

// signedName returns the bytes that the signature of a delta covers.
func signedName(cluster, prefix string, fields []byte, suffix string) []byte {
	return fmt.Appendf(nil, "%s/%s%s%s", cluster, prefix, fields, suffix)
}

// nameParts are the parts of a delta's name.
type nameParts struct {
	version           version.Version
	prefix, suffix    string
	fields, signature []byte
}

// splitName returns the parts of a name. It returns the errors of ParseDeltaName.
func splitName(name string) (nameParts, error) {
	stem, rest, _ := strings.Cut(name, versionPrefix)
	number, hasSuffix := strings.CutSuffix(strings.TrimSuffix(rest, encryptedSuffix), deltaSuffix)
	v, err := version.Parse(number)
	if err != nil || !hasSuffix {
		return nameParts{}, ErrDamaged
	}
	if err := version.Supported().Check(v); err != nil {
		return nameParts{}, err
	}

	const numbers = 5
	words := strings.SplitN(stem, "-", numbers+1)
	encoded := words[len(words)-1]
	parts := nameParts{version: v, prefix: strings.TrimSuffix(stem, encoded), suffix: versionPrefix + rest}

	decoded, err := base64.RawURLEncoding.Strict().DecodeString(encoded)
	size := binary.Size(packedFields{})
	hasSize := len(decoded) == size || len(decoded) == size+ed25519.SignatureSize
	if err != nil || !hasSize {
		return nameParts{}, ErrDamaged
	}

	parts.fields = decoded[:size]
	parts.signature = decoded[size:]
	return parts, nil
}

// TrustsDelta verifies the signature in the name of a delta.
func (k Keys) TrustsDelta(s Delta) bool {
	cluster, _, _ := strings.Cut(s.Path, "/")
	parts, err := splitName(path.Base(s.Path))
	signed := signedName(cluster, parts.prefix, parts.fields, parts.suffix)
	return err == nil && k.trusts(signedDelta, signed, parts.signature)
}

// ParseDeltaName returns the delta of a cluster that has a name. The error is a version.UnsupportedError for a
// delta of a later release, and ErrDamaged for any other object, such as the temporary file of an upload.
func ParseDeltaName(cluster, name string) (Delta, error) {
	parts, err := splitName(name)
	if err != nil {
		return Delta{}, err
	}
	var packed packedFields
	if _, err := binary.Decode(parts.fields, binary.BigEndian, &packed); err != nil {
		return Delta{}, ErrDamaged
	}

	s := Delta{
		Version:       parts.version,
		Start:         Position{Digest: packed.Start},
		End:           Position{Digest: packed.End},
		AuthVersion:   packed.AuthVersion,
		RecipientsSum: packed.Recipients,
		EventBytes:    packed.EventBytes,
		Bytes:         packed.Bytes,
		Previous:      packed.Previous,
		sum:           packed.Sum,
		Path:          path.Join(cluster, ArchiveDir, name),
	}
	var first int64
	_, err = fmt.Sscanf(parts.prefix, deltaPrefix, &s.Branch, &first, &s.End.Revision, &s.From, &s.Until)
	s.Start.Revision = first - 1
	if err != nil || !s.valid() {
		return Delta{}, ErrDamaged
	}
	return s, nil
}

// valid reports whether the readable part of the name is in range.
func (s Delta) valid() bool {
	revisionsInOrder := 1 <= s.Start.Revision && s.Start.Revision <= s.End.Revision
	return s.Branch >= 1 && revisionsInOrder && 0 <= s.From && s.From <= s.Until
}
