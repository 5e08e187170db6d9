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
	segmentSuffix = ".seg"
	// segmentPrefix is the readable part of a segment's name: branch, first and last revision, and the two times.
	segmentPrefix = "%d-%016d-%016d-%d-%d-"
)

// Segment is an object of the archive, as its name describes it. See the package documentation.
type Segment struct {
	// Version is the cluster version when the segment was cut. It selects the layout of the name and of the content.
	Version version.Version
	// Branch is the number of the segment's branch.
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
	// Previous is the ID of the segment that it continues; 0 if the writer began anew.
	Previous uint32
	// Bytes and sum are the size and the checksum of the object.
	Bytes uint32
	sum   [16]byte

	// Path is relative to the location.
	Path string
	// Stored is when the segment was written, by the clock of the store.
	Stored time.Time
	// Suspect says that the object has another size than its name, or has failed a check.
	Suspect bool
}

// packedFields are the fields of a segment's name that people need not read.
type packedFields struct {
	Start, End  Digest
	AuthVersion uint64
	Recipients  uint32
	EventBytes  uint32
	Bytes       uint32
	Previous    uint32
	Sum         [16]byte
}

// Is reports whether two segments are the same object.
func (s Segment) Is(other Segment) bool { return s.Path == other.Path }

// Intact reports whether the listing shows nothing wrong with the segment.
func (s Segment) Intact() bool { return !s.Suspect }

// ID is how the next segment refers to this one.
func (s Segment) ID() uint32 { return binary.BigEndian.Uint32(s.sum[:]) }

// Covers reports whether the segment has the position at a revision.
func (s Segment) Covers(revision int64) bool {
	return s.Start.Revision <= revision && revision <= s.End.Revision
}

// Precedes reports whether a backup makes the segment unnecessary for all states from its own on.
func (s Segment) Precedes(m Manifest) bool {
	if s.End.Revision != m.Revision {
		return s.End.Revision < m.Revision
	}
	return s.AuthVersion <= m.AuthVersion && s.Until < m.Started.Unix()
}

// CompareSegments orders segments as the states at their ends have followed each other.
func CompareSegments(a, b Segment) int {
	return cmp.Or(
		cmp.Compare(a.End.Revision, b.End.Revision),
		cmp.Compare(a.AuthVersion, b.AuthVersion),
		cmp.Compare(a.Until, b.Until),
		cmp.Compare(a.Start.Revision, b.Start.Revision),
		strings.Compare(a.Path, b.Path),
	)
}

// segmentPath returns the path at which a segment is stored.
func (k Keys) segmentPath(cluster string, s Segment) (string, error) {
	prefix := fmt.Sprintf(segmentPrefix, s.Branch, s.Start.Revision+1, s.End.Revision, s.From, s.Until)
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

	suffix := versionPrefix + s.Version.String() + segmentSuffix
	if len(k.Recipients) > 0 {
		suffix += encryptedSuffix
	}
	fields = append(fields, k.sign(signedSegment, signedName(cluster, prefix, fields, suffix))...)
	return path.Join(cluster, ArchiveDir, prefix+base64.RawURLEncoding.EncodeToString(fields)+suffix), nil
}

// signedName returns the bytes that the signature of a segment covers.
func signedName(cluster, prefix string, fields []byte, suffix string) []byte {
	return fmt.Appendf(nil, "%s/%s%s%s", cluster, prefix, fields, suffix)
}

// nameParts are the parts of a segment's name.
type nameParts struct {
	version           version.Version
	prefix, suffix    string
	fields, signature []byte
}

// splitName returns the parts of a name. It returns the errors of ParseSegmentName.
func splitName(name string) (nameParts, error) {
	stem, rest, _ := strings.Cut(name, versionPrefix)
	number, hasSuffix := strings.CutSuffix(strings.TrimSuffix(rest, encryptedSuffix), segmentSuffix)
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

// TrustsSegment verifies the signature in the name of a segment.
func (k Keys) TrustsSegment(s Segment) bool {
	cluster, _, _ := strings.Cut(s.Path, "/")
	parts, err := splitName(path.Base(s.Path))
	signed := signedName(cluster, parts.prefix, parts.fields, parts.suffix)
	return err == nil && k.trusts(signedSegment, signed, parts.signature)
}

// ParseSegmentName returns the segment of a cluster that has a name. The error is a version.UnsupportedError for a
// segment of a later release, and ErrDamaged for any other object, such as the temporary file of an upload.
func ParseSegmentName(cluster, name string) (Segment, error) {
	parts, err := splitName(name)
	if err != nil {
		return Segment{}, err
	}
	var packed packedFields
	if _, err := binary.Decode(parts.fields, binary.BigEndian, &packed); err != nil {
		return Segment{}, ErrDamaged
	}

	s := Segment{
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
	_, err = fmt.Sscanf(parts.prefix, segmentPrefix, &s.Branch, &first, &s.End.Revision, &s.From, &s.Until)
	s.Start.Revision = first - 1
	if err != nil || !s.valid() {
		return Segment{}, ErrDamaged
	}
	return s, nil
}

// valid reports whether the readable part of the name is in range.
func (s Segment) valid() bool {
	revisionsInOrder := 1 <= s.Start.Revision && s.Start.Revision <= s.End.Revision
	return s.Branch >= 1 && revisionsInOrder && 0 <= s.From && s.From <= s.Until
}
