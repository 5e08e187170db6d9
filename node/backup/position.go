package backup

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"strconv"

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

// Head is the newest state of a store, as far as it is needed to place the store among the branches of a repository.
type Head struct {
	Position
	// AuthVersion is that of the users and roles, which change without a revision.
	AuthVersion uint64 `json:"authVersion"`
	// Earlier are the digests at some earlier revisions.
	Earlier map[int64]Digest `json:"earlier,omitempty"`
}

// HeadOf returns the head of a view. Earlier has those of the revisions that the view's history reaches. Errors are
// those of the store and of ctx.
func HeadOf(ctx context.Context, view *kv.View, earlier []int64) (Head, error) {
	users, err := view.Auth()
	if err != nil {
		return Head{}, err
	}

	revisions := make([]kv.Revision, len(earlier))
	for i, revision := range earlier {
		revisions[i] = kv.Revision(revision)
	}
	sums, err := view.HistorySums(ctx, revisions)
	if err != nil {
		return Head{}, err
	}

	head := Head{
		Position:    PositionAt(view.Revision(), view.HistorySum()),
		AuthVersion: users.Version(),
		Earlier:     make(map[int64]Digest, len(sums)),
	}
	for revision, sum := range sums {
		head.Earlier[int64(revision)] = PositionAt(revision, sum).Digest
	}
	return head, nil
}

// Includes reports whether a position is known to be part of the head's history.
func (h Head) Includes(p Position) bool {
	digest, known := h.Earlier[p.Revision]
	return known && digest == p.Digest
}

// contradicts reports whether the head is known to have had other writes up to a position.
func (h Head) contradicts(p Position) bool {
	digest, known := h.Earlier[p.Revision]
	return known && digest != p.Digest
}

// isBehind reports whether a branch has writes, users or roles that are newer than the head's.
func (h Head) isBehind(b *Branch) bool {
	return h.Revision < b.End.Revision || h.AuthVersion < b.End.AuthVersion
}
