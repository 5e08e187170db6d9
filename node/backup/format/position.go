package format

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"strconv"
	"time"

	"raftsman.dev/node/store/kv"
)

// Position is a point in one history of a cluster.
type Position struct {
	Revision int64  `json:"revision"`
	Digest   Digest `json:"digest"`
}

// Digest identifies all writes up to a revision. It is a one-way function of the store's history sum. Digests are not
// encrypted, and the difference between two sums would let a reader test guesses of a value.
type Digest uint64

// PositionAt returns the position of a store that has a history sum at a revision.
func PositionAt(revision kv.Revision, historySum uint64) Position {
	input := binary.BigEndian.AppendUint64(nil, uint64(revision))
	hash := sha256.Sum256(binary.BigEndian.AppendUint64(input, historySum))
	return Position{Revision: int64(revision), Digest: Digest(binary.BigEndian.Uint64(hash[:]))}
}

// String returns 16 hexadecimal digits.
func (d Digest) String() string { return fmt.Sprintf("%016x", uint64(d)) }

// MarshalText implements encoding.TextMarshaler. A number of that size would not be exact in JSON.
func (d Digest) MarshalText() ([]byte, error) { return []byte(d.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (d *Digest) UnmarshalText(text []byte) error {
	number, err := strconv.ParseUint(string(text), 16, 64)
	*d = Digest(number)
	return err
}

// BranchID returns the ID of a branch. If two copies of a cluster have written to the same one, a reader gives the
// second history an ID with a further suffix.
func BranchID(cluster string, number int) string { return fmt.Sprintf("%s-%d", cluster, number) }

// End is the newest state that a branch has recorded. It may not be restorable.
type End struct {
	Position
	AuthVersion uint64 `json:"authVersion"`
	// Time is the last time at which the cluster is known to have had this state or an earlier state, by its own clock.
	Time time.Time `json:"time,omitzero"`
}

// Equal reports whether two ends are the same.
func (e End) Equal(other End) bool {
	return e.Position == other.Position && e.AuthVersion == other.AuthVersion && e.Time.Equal(other.Time)
}

// Exceeds reports whether a branch has grown from another end to this one. An idle cluster only adds time.
func (e End) Exceeds(other End) bool {
	switch {
	case e.Revision != other.Revision:
		return e.Revision > other.Revision
	case e.AuthVersion != other.AuthVersion:
		return e.AuthVersion > other.AuthVersion
	}
	return e.Time.After(other.Time)
}

// BranchEnd returns the end of a branch whose newest object is this backup.
func (m Manifest) BranchEnd() End {
	return End{Position: m.Position, AuthVersion: m.AuthVersion, Time: m.Started}
}

// BranchEnd returns the end of a branch whose newest object is this delta.
func (s Delta) BranchEnd() End {
	e := End{Position: s.End, AuthVersion: s.AuthVersion}
	if s.Until != 0 {
		e.Time = Second(s.Until)
	}
	return e
}

// Second converts seconds since 1970 to a time in UTC.
func Second(unix int64) time.Time { return time.Unix(unix, 0).UTC() }

// Time returns a time for a message.
func Time(t time.Time) string {
	if t.IsZero() {
		return "an unknown time"
	}
	return t.UTC().Format(time.RFC3339)
}
