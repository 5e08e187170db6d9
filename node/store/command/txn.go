package command

import "raftsman.dev/node/store/auth"

// Txn is one transaction: it executes Success if all compares hold, and Failure otherwise. A plain put, range or delete
// is a transaction with one operation and no compares.
type Txn struct {
	Compares []Compare
	Success  []Op
	Failure  []Op
}

// ReadOnly reports whether neither branch can write. Such a transaction needs no log entry.
func (t Txn) ReadOnly() bool {
	return t.All(func(op *Op) bool { return op.Put == nil && op.Delete == nil })
}

// IsSmall reports whether the transaction is valid and touches only a few individual keys. The cost of such a
// transaction is about proportional to its request and response, and does not count towards Limits.Work.
func (t *Txn) IsSmall() bool {
	const fewOperations = 4 // Kubernetes sends three, with the compare
	s, err := t.shape()
	return err == nil && s.unbounded == 0 && s.operations <= fewOperations
}

// Operations returns the number of compares and operations of a valid transaction, in both branches and at all depths.
func (t *Txn) Operations() int {
	s, _ := t.shape()
	return s.operations
}

// ReturnsKeys reports whether the response may contain key-values.
func (t *Txn) ReturnsKeys() bool {
	return !t.All(func(op *Op) bool {
		switch {
		case op.Range != nil:
			return op.Range.CountOnly
		case op.Put != nil:
			return !op.Put.PrevKV
		}
		return op.Delete == nil || !op.Delete.PrevKV
	})
}

// All reports whether f returns true for every operation in both branches, including nested transactions. It stops at
// the first operation for which f returns false.
func (t *Txn) All(f func(*Op) bool) bool {
	for _, ops := range [][]Op{t.Success, t.Failure} {
		for i := range ops {
			if !ops[i].All(f) {
				return false
			}
		}
	}
	return true
}

// All is Txn.All for one operation, which may be a nested transaction.
func (o *Op) All(f func(*Op) bool) bool {
	if o.Txn != nil {
		return o.Txn.All(f)
	}
	return f(o)
}

// Op is one operation of a transaction: exactly one field is set.
type Op struct {
	Range  *RangeRequest
	Put    *PutRequest
	Delete *DeleteRequest
	Txn    *Txn
}

// CompareTarget is the field that a compare checks. The values are part of the log format, and must not change.
type CompareTarget uint8

const (
	CompareVersion CompareTarget = iota
	CompareCreate
	CompareMod
	CompareValue
	CompareLease
)

// CompareResult is the relation that must hold. The values are part of the log format, and must not change.
type CompareResult uint8

const (
	CompareEqual CompareResult = iota
	CompareGreater
	CompareLess
	CompareNotEqual
)

// Compare is a condition that must hold for every key in [Key, End), or for Key alone if End is empty. As in etcd, the
// numbers of a missing key compare as 0, but a comparison of its value is false.
type Compare struct {
	Key, End []byte
	Target   CompareTarget
	Result   CompareResult
	Number   int64  // for all targets but CompareValue
	Value    []byte // for CompareValue
}

// SortOrder and SortTarget specify how the result of a range is sorted, as in etcd. The values are part of the log
// format, and must not change.
type (
	SortOrder  uint8
	SortTarget uint8
)

const (
	SortNone SortOrder = iota
	SortAscend
	SortDescend
)

const (
	SortByKey SortTarget = iota
	SortByVersion
	SortByCreate
	SortByMod
	SortByValue
)

// RangeRequest reads the keys in [Key, End). An empty End means Key alone, End "\0" means all keys from Key on. A
// Revision of 0 or less is the newest one. A Limit of 0 or less is no limit.
type RangeRequest struct {
	Key, End             []byte
	Limit                int64
	Revision             Revision
	Order                SortOrder
	Target               SortTarget
	KeysOnly, CountOnly  bool
	MinMod, MaxMod       Revision
	MinCreate, MaxCreate Revision
}

// PutRequest writes one key.
type PutRequest struct {
	Key, Value               []byte
	Lease                    int64
	PrevKV                   bool
	IgnoreValue, IgnoreLease bool

	compressed []byte // Value as an S2 block, or nil; see Command.Compress
}

// DeleteRequest deletes the keys in [Key, End), as in RangeRequest.
type DeleteRequest struct {
	Key, End []byte
	PrevKV   bool
}

// IsPointRead reports whether r reads a single key at the newest revision. A request with an explicit revision never
// counts, because that revision may be outdated by the time it is read.
func (r *RangeRequest) IsPointRead() bool { return r != nil && len(r.End) == 0 && r.Revision <= 0 }

// Bounds converts etcd's key and range_end to the range [lo, hi). A nil hi means no upper bound. If the result one is
// true, the range consists of the key lo alone.
func Bounds(key, end []byte) (lo, hi []byte, one bool) {
	r := auth.RangeOf(key, end)
	return r.Lo, r.Hi, r.Single
}
