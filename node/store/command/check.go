package command

import (
	"errors"
	"fmt"
	"math/bits"

	"raftsman.dev/node/raft/codec"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/limit"
)

var (
	// ErrMalformed matches errors about input that cannot be decoded.
	ErrMalformed = errors.New("malformed")
	// ErrDuplicateKey is returned by Txn.CheckWrites.
	ErrDuplicateKey = errors.New("key is written twice in one transaction")
)

// Check returns an error that matches ErrMalformed if the command must not be proposed, because members could not
// decode it. For a transaction it may also return the other errors of Txn.Check.
func (c *Command) Check() error {
	if count := bits.OnesCount(c.kindBits()); count > 1 {
		return fmt.Errorf("command of %d kinds at once: %w", count, ErrMalformed)
	}
	kind := c.Kind()
	if !kind.existsAt(c.Version) {
		return fmt.Errorf("%v command before cluster version %v: %w", kind, kinds[kind].since, ErrMalformed)
	}
	if min(c.Limits.Work, c.Limits.ResponseBytes, c.Limits.Leases) < 0 {
		return fmt.Errorf("command with a negative limit: %w", ErrMalformed)
	}

	switch kind {
	case KindOpen, KindCompact, KindGrant: // every value can be decoded
	case KindTxn:
		return c.Txn.Check()
	case KindRevoke:
		return checkLeaseCount(len(c.Revoke.Leases))
	case KindCheckpoint:
		return checkLeaseCount(len(c.Checkpoint.Leases))
	case KindAuth:
		if _, ok := auth.DecodeChange(c.Auth.AppendTo(nil)); !ok {
			return fmt.Errorf("%w: %w", auth.ErrInvalidChange, ErrMalformed)
		}
	case KindVersions:
		return c.Versions.check()
	case KindRole:
		return c.Role.check()
	case KindReplay:
		return c.Replay.check()
	case KindAlarm:
		if !c.Alarm.Type.known() {
			return fmt.Errorf("alarm of the unknown type %d: %w", c.Alarm.Type, ErrMalformed)
		}
	}
	return nil
}

func checkLeaseCount(n int) error {
	if n > maxListed {
		return fmt.Errorf("command with more than %d leases: %w", maxListed, ErrMalformed)
	}
	return nil
}

// countTrue returns the number of true conditions. It accepts at most eight. With one condition, it returns 0 or 1.
func countTrue(conditions ...bool) int { return bits.OnesCount8(codec.Flags(conditions...)) }

// Check returns an error if the transaction is invalid regardless of the store's state. The error matches ErrMalformed,
// limit.ErrOperations or limit.ErrKeyBytes.
func (t *Txn) Check() error {
	_, err := t.shape()
	return err
}

// shape holds the operation counts of a transaction, including both branches and all nested transactions. Txn.IsSmall
// uses them to recognize cheap transactions.
type shape struct {
	operations int // number of operations and compares
	unbounded  int // number of those whose cost depends on the stored data, such as range scans and reads of values
}

// shape validates the transaction like Check, and returns its operation counts.
func (t *Txn) shape() (s shape, err error) {
	err = t.check(0, &s)
	return s, err
}

// check validates a transaction at the given nesting depth, and adds its counts to s. The limit on operations also
// keeps every list within maxListed.
func (t *Txn) check(depth int, s *shape) error {
	if depth > maxNesting {
		return fmt.Errorf("transactions are nested more than %d deep: %w", maxNesting, ErrMalformed)
	}

	s.operations += len(t.Compares) + len(t.Success) + len(t.Failure)
	if s.operations > limit.Operations {
		return limit.ErrOperations
	}

	for i := range t.Compares {
		c := &t.Compares[i]
		if !c.known() {
			return fmt.Errorf("compare %d has an unknown target or result: %w", i, ErrMalformed)
		}
		if err := CheckKeys(c.Key, c.End); err != nil {
			return err
		}
		s.unbounded += countTrue(len(c.End) > 0 || c.Target == CompareValue)
	}

	for _, ops := range [][]Op{t.Success, t.Failure} {
		for i := range ops {
			if err := ops[i].check(depth, s); err != nil {
				return err
			}
		}
	}

	return nil
}

func (o *Op) check(depth int, s *shape) error {
	fields := countTrue(o.Range != nil, o.Put != nil, o.Delete != nil, o.Txn != nil)
	switch {
	case fields != 1:
		return fmt.Errorf("operation with %d fields set instead of one: %w", fields, ErrMalformed)
	case o.Range != nil && !o.Range.known():
		return fmt.Errorf("range has an unknown sort order or target: %w", ErrMalformed)
	case o.Range != nil:
		s.unbounded += countTrue(!o.Range.IsPointRead())
		return CheckKeys(o.Range.Key, o.Range.End)
	case o.Put != nil:
		s.unbounded += countTrue(o.Put.IgnoreValue)
		return CheckStoredKey(o.Put.Key)
	case o.Delete != nil:
		s.unbounded += countTrue(len(o.Delete.End) > 0)
		return CheckKeys(o.Delete.Key, o.Delete.End)
	}
	return o.Txn.check(depth+1, s)
}

func (c *Compare) known() bool { return c.Target <= CompareLease && c.Result <= CompareNotEqual }

func (r *RangeRequest) known() bool { return r.Order <= SortDescend && r.Target <= SortByValue }

// CheckKeys returns limit.ErrKeyBytes if a range's key or end is too long.
func CheckKeys(key, end []byte) error {
	if max(len(key), len(end)) > limit.BoundBytes {
		return limit.ErrKeyBytes
	}
	return nil
}

// CheckStoredKey returns an error that matches limit.ErrKeyBytes if key is too long to be stored.
func CheckStoredKey(key []byte) error {
	if len(key) > limit.KeyBytes {
		return fmt.Errorf("the key that begins with %q has %d bytes: %w", key[:64], len(key), limit.ErrKeyBytes)
	}
	return nil
}
