package kv

import "raftsman.dev/node/store/auth"

// Revision is the store's logical time, as in etcd: 1 for an empty store, and one more for each transaction that
// writes.
type Revision int64

// KeyValue is one version of one key, with etcd's metadata.
type KeyValue struct {
	Key            []byte
	Value          []byte
	CreateRevision Revision
	ModRevision    Revision
	Version        int64
	Lease          int64

	// ref is set if the value is stored in a row of its own. Value is then missing, except in the batch that writes it.
	// It is never set in a result.
	ref valueRef
}

// CommandID identifies a command uniquely: the member that proposed it, that member's boot, and the sequence within the
// boot.
type CommandID struct {
	Origin uint64
	Boot   uint64
	Seq    uint64
}

// Command is one command in the replicated log. Floor is the lowest sequence of the origin's boot that is still
// unanswered: commands below the highest floor seen are rejected as duplicates, all others are applied at most once.
type Command struct {
	ID    CommandID
	Floor uint64
	// Caller is the client that has sent the command. It is set only while authentication is enabled.
	Caller auth.Caller
	Limits Limits
	// At most one of these is set; then Txn is ignored. Open marks the cluster as open to clients.
	Open       bool
	Compact    *Compaction
	Grant      *Lease // only ID and TTL are used
	Revoke     *Revocation
	Checkpoint *Checkpoint
	Auth       *auth.Change
	Alarm      *AlarmChange

	Txn Txn
}

// Limits bound what a command may cost. They are part of the command, so all members reject the same commands, whatever
// their own settings are. A rejected command changes nothing, and may be proposed again with higher limits.
type Limits struct {
	// Work is how many keys the ranges of a transaction may visit; beyond it the error is limit.ErrWork. 0 stands for
	// limit.DefaultWork with FreePass.
	Work int
	// FreePass exempts from Work the keys in deleted ranges, and the first two passes of compares and reads over any
	// key. Set it in the last attempt, with the highest Work. Then a prefix of any size can be deleted, and a lock can
	// be taken after any number of earlier locks. Such a command may take as long as three scans of the store.
	FreePass bool
	// ResponseBytes bounds the memory of the keys and values that a transaction returns; beyond it the error is
	// limit.ErrResponseBytes. 0 is no limit.
	ResponseBytes int
	// Leases is the number of leases at which a grant fails with limit.ErrLeases. 0 stands for limit.DefaultLeases.
	Leases int
}

// Compaction discards all history that reads at Revision or later do not need. It fails with ErrCompacted if the store
// is already compacted at Revision or later, and with ErrFutureRevision if Revision is beyond the store's.
type Compaction struct {
	Revision Revision
}

// Revocation revokes leases and deletes their attached keys. The leases are processed in order, and each lease's keys
// are deleted at one revision. It fails with ErrLeaseNotFound if its only lease does not exist; of several leases,
// missing ones are skipped.
//
// Term is 0 for a client's request. If the leader revokes expired leases, Term is its term, and AppliedIndex is the
// index up to which it had applied the log when it decided. In an entry of any other term the command does nothing and
// returns ErrFenced. A lease that was granted after AppliedIndex is a new lease with a reused ID and is skipped.
type Revocation struct {
	Term, AppliedIndex uint64
	Leases             []int64
}

// Checkpoint records the remaining TTL of leases, in seconds. Term and AppliedIndex work as in Revocation. Missing
// leases are skipped.
type Checkpoint struct {
	Term, AppliedIndex uint64
	Leases             []Lease // only ID and RemainingTTL are used
}

// Txn is one transaction: it executes Success if all compares hold, and Failure otherwise. A plain put, range or delete
// is a transaction with one operation and no compares.
type Txn struct {
	Compares []Compare
	Success  []Op
	Failure  []Op
}

// ReadOnly reports whether neither branch can write. Such a transaction needs no log entry.
func (t Txn) ReadOnly() bool {
	return t.all(func(op *Op) bool { return op.Put == nil && op.Delete == nil })
}

// IsSmall reports whether the transaction is valid and concerns only a few single keys. It is about as cheap as its
// request and its response, and counts no work.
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
	return !t.all(func(op *Op) bool {
		switch {
		case op.Range != nil:
			return op.Range.CountOnly
		case op.Put != nil:
			return !op.Put.PrevKV
		}
		return op.Delete == nil || !op.Delete.PrevKV
	})
}

// all reports whether f returns true for the operations of both branches, including those of nested transactions. It
// stops at the first one for which f returns false.
func (t *Txn) all(f func(*Op) bool) bool {
	for _, ops := range [][]Op{t.Success, t.Failure} {
		for i := range ops {
			if !ops[i].all(f) {
				return false
			}
		}
	}
	return true
}

// all is Txn.all for one operation, which may be a nested transaction.
func (o *Op) all(f func(*Op) bool) bool {
	if o.Txn != nil {
		return o.Txn.all(f)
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

// CompareTarget is the field that a compare checks. Frozen: it is part of the command format.
type CompareTarget uint8

const (
	CompareVersion CompareTarget = iota
	CompareCreate
	CompareMod
	CompareValue
	CompareLease
)

// CompareResult is the relation that must hold. Frozen: it is part of the command format.
type CompareResult uint8

const (
	CompareEqual CompareResult = iota
	CompareGreater
	CompareLess
	CompareNotEqual
)

// Compare must hold for every key in [Key, End), or for Key alone if End is empty. A missing key compares as 0, but a
// compare of its value fails, as in etcd.
type Compare struct {
	Key, End []byte
	Target   CompareTarget
	Result   CompareResult
	Number   int64  // for all targets but CompareValue
	Value    []byte // for CompareValue
}

// SortOrder and SortTarget sort the result of a range, as in etcd. Frozen: they are part of the command format.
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

// RangeResult is the result of a RangeRequest. Count is the number of keys in the range, regardless of the limit. More
// is set if the limit cut off keys. Revision is the store's revision at the time of the read.
type RangeResult struct {
	KVs      []KeyValue
	Count    int64
	More     bool
	Revision Revision
}

// PutRequest writes one key.
type PutRequest struct {
	Key, Value               []byte
	Lease                    int64
	PrevKV                   bool
	IgnoreValue, IgnoreLease bool

	compressed []byte // Value as a block of S2, or nil; see Command.Compress
}

// DeleteRequest deletes the keys in [Key, End), as in RangeRequest.
type DeleteRequest struct {
	Key, End []byte
	PrevKV   bool
}

// Result is the result of a command. Revision is the command's own revision if it wrote, otherwise the store's. Err is
// a failure of the command itself (ErrKeyNotFound, ...); then it changed nothing. Duplicate is set if the command was
// applied before, or is below its origin's floor, and did nothing now. ResponseDamaged is set if the command was
// applied, but a value that it returns is damaged on this member; then Responses is nil.
type Result struct {
	ID              CommandID
	Revision        Revision
	Succeeded       bool
	Responses       []OpResult
	Duplicate       bool
	ResponseDamaged bool
	Err             error
}

// OpResult is the result of one Op: the field of the same name is set.
type OpResult struct {
	Range  *RangeResult
	Put    *PutResult
	Delete *DeleteResult
	Txn    *Result
}

// PutResult is the result of a put. Prev is the previous version, if it was requested and exists.
type PutResult struct {
	Prev *KeyValue
}

// DeleteResult is the result of a delete: the number of deleted keys and, if requested, their last versions.
type DeleteResult struct {
	Deleted int64
	Prev    []KeyValue
}

// Entry is one committed log entry to apply. Command is nil for entries without a command (no-ops and membership
// changes); they only advance the applied index.
type Entry struct {
	Index, Term uint64
	Command     []byte
	// NoAnswer is set if no client of this member waits for the result: Result.Responses is nil, and its values are not
	// read. That influences neither what the command writes, nor its error or its revision.
	NoAnswer bool
}

// Applied is the store's position in the log. ConfigIndex and Membership are the last ones that were passed to Apply or
// installed with a snapshot; the store does not interpret them. StateHash is a running checksum of everything that
// commands have written: if two members differ in it at the same Index, their states have diverged.
type Applied struct {
	Index, Term uint64
	ConfigIndex uint64
	Membership  []byte
	StateHash   uint32
}
