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
	// deltaPrefix is the format of the human-readable part of a delta's name: the branch number, the first and last
	// revision, and the times of the earliest and latest mark.
	deltaPrefix = "%d-%016d-%016d-%d-%d-"
)

// Delta describes one delta. This metadata is encoded in the object's name, so that a listing is enough to plan a
// restore:
//
//	BRANCH-FIRST-LAST-FROM-UNTIL-FIELDS.vVERSION.delta
//
// FIRST and LAST are the revisions of the first and last event. FROM and UNTIL are the times of the earliest and latest
// mark, which records the revision that was current at a given second. FIELDS is the base64 encoding of packedFields,
// followed by an optional signature.
type Delta struct {
	// Version is the cluster version at the time the delta was created. It determines the layout of the name and the
	// content.
	Version version.Version
	// Branch is the number of the branch that the delta was written to.
	Branch int
	// Start is the position before the first event, and End is the position after the last event.
	Start, End Position
	// From and Until are the Unix times of the earliest and the latest Mark in the delta, or 0 if it has no marks.
	From, Until int64

	// AuthVersion is the version of the users and roles at the end of the delta.
	AuthVersion uint64
	// RecipientsSum identifies the public keys to which the delta is encrypted.
	RecipientsSum uint32
	// EventBytes is the uncompressed size of the events, which determines how long a replay takes.
	EventBytes uint32
	// Previous is the ID of the preceding delta, or 0 if the writer did not continue a delta.
	Previous uint32
	// Bytes and sum are the size and the checksum of the stored object.
	Bytes uint32
	sum   [16]byte

	// Path is the object's path, relative to the backup location.
	Path string
	// Stored is the time at which the object was written, according to the object store's clock.
	Stored time.Time
	// Suspect is set if the object's size differs from the size in its name, or if the object failed verification.
	Suspect bool
	// Disproved is set if the delta lies in a period that a verified backup has recorded as damaged (see Proof).
	Disproved bool
}

// packedFields is the binary part of a delta's name, which is not meant for human readers.
type packedFields struct {
	Start, End  Digest
	AuthVersion uint64
	Recipients  uint32
	EventBytes  uint32
	Bytes       uint32
	Previous    uint32
	Sum         [16]byte
}

// Is reports whether d and other are the same object.
func (d Delta) Is(other Delta) bool { return d.Path == other.Path }

// Intact reports whether the delta has no known damage.
func (d Delta) Intact() bool { return !d.Suspect && !d.Disproved }

// ID returns the value that the following delta stores in Previous.
func (d Delta) ID() uint32 { return binary.BigEndian.Uint32(d.sum[:]) }

// Covers reports whether revision is between the delta's start and end, inclusive.
func (d Delta) Covers(revision int64) bool {
	return d.Start.Revision <= revision && revision <= d.End.Revision
}

// Precedes reports whether the delta contains nothing newer than the backup m. A restore that starts from m never needs
// such a delta.
func (d Delta) Precedes(m Manifest) bool {
	if d.End.Revision != m.Revision {
		return d.End.Revision < m.Revision
	}
	// At the same revision, the delta may still contain a later change of the users or roles, or a later mark.
	return d.AuthVersion <= m.AuthVersion && d.Until < m.Started.Unix()
}

// CompareDeltas orders deltas by the state at their end, oldest first.
func CompareDeltas(a, b Delta) int {
	return cmp.Or(
		cmp.Compare(a.End.Revision, b.End.Revision),
		cmp.Compare(a.AuthVersion, b.AuthVersion),
		cmp.Compare(a.Until, b.Until),
		cmp.Compare(a.Start.Revision, b.Start.Revision),
		strings.Compare(a.Path, b.Path),
	)
}

// deltaPath encodes and signs the delta's name, and returns its path in the backup location.
func (k Keys) deltaPath(cluster string, d Delta) (string, error) {
	prefix := fmt.Sprintf(deltaPrefix, d.Branch, d.Start.Revision+1, d.End.Revision, d.From, d.Until)
	fields, err := binary.Append(nil, binary.BigEndian, packedFields{
		Start:       d.Start.Digest,
		End:         d.End.Digest,
		AuthVersion: d.AuthVersion,
		Recipients:  d.RecipientsSum,
		EventBytes:  d.EventBytes,
		Bytes:       d.Bytes,
		Previous:    d.Previous,
		Sum:         d.sum,
	})
	if err != nil {
		return "", err
	}

	suffix := versionPrefix + d.Version.String() + deltaSuffix
	if len(k.Recipients) > 0 {
		suffix += encryptedSuffix
	}
	fields = append(fields, k.sign(signedDelta, signedName(cluster, prefix, fields, suffix))...)
	return path.Join(cluster, ArchiveDir, prefix+base64.RawURLEncoding.EncodeToString(fields)+suffix), nil
}

// signedName returns the bytes that a delta's signature covers: the cluster ID, and the whole name except for the
// signature.
func signedName(cluster, prefix string, fields []byte, suffix string) []byte {
	return fmt.Appendf(nil, "%s/%s%s%s", cluster, prefix, fields, suffix)
}

// nameParts is a delta's name, split into its components.
type nameParts struct {
	version           version.Version
	prefix, suffix    string
	fields, signature []byte
	// signedKind is the start of the message that the signature covers.
	signedKind string
}

// splitName splits a delta's name into its components. It returns the same errors as ParseDeltaName.
func splitName(name string) (nameParts, error) {
	stem, rest, _ := strings.Cut(name, versionPrefix)
	number, signedKind, hasSuffix := cutDeltaSuffix(rest)
	v, err := version.Parse(number)
	if err != nil || !hasSuffix {
		return nameParts{}, ErrUnknownFormat
	}
	if err := version.Supported().Check(v); err != nil {
		return nameParts{}, err
	}

	// The prefix has five numbers. The rest is base64, which may itself contain "-".
	const numbers = 5
	words := strings.SplitN(stem, "-", numbers+1)
	encoded := words[len(words)-1]
	parts := nameParts{
		version:    v,
		prefix:     strings.TrimSuffix(stem, encoded),
		suffix:     versionPrefix + rest,
		signedKind: signedKind,
	}

	decoded, err := base64.RawURLEncoding.Strict().DecodeString(encoded)
	size := binary.Size(packedFields{})
	hasSize := len(decoded) == size || len(decoded) == size+ed25519.SignatureSize
	if err != nil || !hasSize {
		return nameParts{}, ErrUnknownFormat
	}

	parts.fields = decoded[:size]
	parts.signature = decoded[size:]
	return parts, nil
}

// TrustsDelta reports whether the signature in the delta's name was made by a trusted key. Without keys, every
// well-formed name is trusted.
func (k Keys) TrustsDelta(d Delta) bool {
	cluster, _, _ := strings.Cut(d.Path, "/")
	parts, err := splitName(path.Base(d.Path))
	signed := signedName(cluster, parts.prefix, parts.fields, parts.suffix)
	return err == nil && k.trusts(parts.signedKind, signed, parts.signature)
}

// ParseDeltaName decodes the name of an object in the cluster's archive directory. It returns a
// version.UnsupportedError if a later release wrote the delta, and ErrUnknownFormat for any other name that it cannot
// decode, such as the temporary file of an upload.
func ParseDeltaName(cluster, name string) (Delta, error) {
	parts, err := splitName(name)
	if err != nil {
		return Delta{}, err
	}
	var packed packedFields
	if _, err := binary.Decode(parts.fields, binary.BigEndian, &packed); err != nil {
		return Delta{}, ErrUnknownFormat
	}

	d := Delta{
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
	_, err = fmt.Sscanf(parts.prefix, deltaPrefix, &d.Branch, &first, &d.End.Revision, &d.From, &d.Until)
	d.Start.Revision = first - 1
	if err != nil || !d.valid() {
		return Delta{}, ErrUnknownFormat
	}
	return d, nil
}

// valid reports whether the numbers in the human-readable part of the name are in range.
func (d Delta) valid() bool {
	revisionsInOrder := 1 <= d.Start.Revision && d.Start.Revision <= d.End.Revision
	return d.Branch >= 1 && revisionsInOrder && 0 <= d.From && d.From <= d.Until
}
