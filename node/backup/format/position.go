package format

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"
	"time"

	"raftsman.dev/node/store/kv"
)

// Position identifies a point in a cluster's history. The revision alone is not enough, because a cluster that is
// rolled back reuses revisions for different writes.
type Position struct {
	Revision int64  `json:"revision"`
	Digest   Digest `json:"digest"`
}

// Digest identifies all writes up to a revision. It is a one-way hash of the store's history sum, which is the sum of
// the hashes of all events. The history sum cannot be used directly: digests are stored unencrypted, and the difference
// between two sums would let an attacker test guesses of a value.
type Digest uint64

// PositionAt returns the position of a store with the given revision and history sum.
func PositionAt(revision kv.Revision, historySum uint64) Position {
	input := binary.BigEndian.AppendUint64(nil, uint64(revision))
	hash := sha256.Sum256(binary.BigEndian.AppendUint64(input, historySum))
	return Position{Revision: int64(revision), Digest: Digest(binary.BigEndian.Uint64(hash[:]))}
}

// String returns the digest as 16 hexadecimal digits.
func (d Digest) String() string { return fmt.Sprintf("%016x", uint64(d)) }

// MarshalText implements encoding.TextMarshaler. The digest is encoded as text, because JSON numbers cannot represent
// 64 bits exactly.
func (d Digest) MarshalText() ([]byte, error) { return []byte(d.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (d *Digest) UnmarshalText(text []byte) error {
	number, err := strconv.ParseUint(string(text), 16, 64)
	*d = Digest(number)
	return err
}

// BranchID returns the ID of a branch. If two copies of a cluster wrote to the same branch, package catalog appends a
// suffix to the ID of the second history.
func BranchID(cluster string, number int) string { return fmt.Sprintf("%s-%d", cluster, number) }

// ClusterOfBranch returns the cluster ID in a branch's ID.
func ClusterOfBranch(id string) string {
	cluster, _, _ := strings.Cut(id, "-")
	return cluster
}

// End is the newest state that a branch has recorded. This state is not necessarily restorable.
type End struct {
	Position
	AuthVersion uint64 `json:"authVersion"`
	// Time is the latest time at which the cluster is known to have had this state or an earlier state, according to
	// the cluster's clock.
	Time time.Time `json:"time,omitzero"`
}

// Equal reports whether e and other have the same state and time.
func (e End) Equal(other End) bool {
	return e.Position == other.Position && e.AuthVersion == other.AuthVersion && e.Time.Equal(other.Time)
}

// Exceeds reports whether e is later than other. If both have the same state, as in an idle cluster, the time decides.
func (e End) Exceeds(other End) bool {
	switch {
	case e.Revision != other.Revision:
		return e.Revision > other.Revision
	case e.AuthVersion != other.AuthVersion:
		return e.AuthVersion > other.AuthVersion
	}
	return e.Time.After(other.Time)
}

// BranchEnd returns the end of a branch whose newest object is the backup m.
func (m Manifest) BranchEnd() End {
	return End{Position: m.Position, AuthVersion: m.AuthVersion, Time: m.Started}
}

// BranchEnd returns the end of a branch whose newest object is the delta d.
func (d Delta) BranchEnd() End {
	e := End{Position: d.End, AuthVersion: d.AuthVersion}
	if d.Until != 0 {
		e.Time = Second(d.Until)
	}
	return e
}

// Second converts a Unix time in seconds to a time in UTC.
func Second(unix int64) time.Time { return time.Unix(unix, 0).UTC() }

// Time formats t for use in messages.
func Time(t time.Time) string {
	if t.IsZero() {
		return "an unknown time"
	}
	return t.UTC().Format(time.RFC3339)
}
