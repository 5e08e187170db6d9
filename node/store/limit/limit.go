// Package limit defines the limits of the state machine, and their errors. The limits bound the work and memory that a
// log entry can cost each member. Packages kv and auth check them when the entry is applied. The checks count
// operations and bytes rather than time, so all members reject the same commands. A rejected command changes nothing.
//
// Like the command format, the constants must never change, because they determine the result of replaying a log.
// Configurable limits are carried in each command (command.Limits).
package limit

import "fmt"

// Limits of keys and transactions.
const (
	// KeyBytes is the maximum length of a stored key. The storage engine keeps keys in its indexes and its manifest.
	KeyBytes = 8 << 10
	// BoundBytes is the maximum length of a key that is only read, compared or deleted, and of a bound of a range or
	// permission. It is one more than KeyBytes, because the next page of a list starts at the last key plus a zero
	// byte.
	BoundBytes = KeyBytes + 1
	// Operations is the maximum number of compares and operations in a transaction, in both branches and at all depths.
	Operations = 1 << 16
	// DefaultWork is the default limit for the work of a write, in visited keys. Package kv defines what counts.
	DefaultWork = 1_000_000
	// KeptBytes is the maximum total size of the values that a transaction's puts keep with IgnoreValue, not counting
	// the first such value.
	KeptBytes = 8 << 20
)

// Limits of leases.
const (
	// DefaultLeases is the default limit for the number of leases. See kv.LeaseBytes for their memory.
	DefaultLeases = 200_000
	// MaxLeases is the highest configurable lease limit. It bounds the memory needed to read a backup.
	MaxLeases = 2_000_000
	// RootLeasePart reserves the last 1/RootLeasePart of the lease limit for users with the root role.
	RootLeasePart = 20
)

// Limits of users and roles.
const (
	// AuthBytes is the maximum encoded size of all users and roles, and thus bounds their number. A member holds them
	// in memory, and rewrites all of them on each change.
	AuthBytes = 2 << 20
	// NameBytes is the maximum length of the name of a user or a role, and of a password hash.
	NameBytes = 1 << 10
	// UserRoles is the maximum number of roles per user. A permission check may have to search all of them.
	UserRoles = 1000
)

// Alarms is the maximum number of alarms that clients can activate. A member writes all alarms with every batch.
const Alarms = 64

// Error is the type of this package's errors. Each message states the exceeded limit and a remedy.
type Error struct {
	format string // the message, with one verb for the limit
	limit  int
}

// Error returns the message.
func (e Error) Error() string { return fmt.Sprintf(e.format, e.limit) }

// At returns a copy of e that reports the given value of the limit. errors.Is still matches it with e.
func (e Error) At(limit int) Error { return Error{e.format, limit} }

// Is reports whether target is the error for the same limit, at any value.
func (e Error) Is(target error) bool {
	other, ok := target.(Error)
	return ok && other.format == e.format
}

// Each error belongs to the limit of the same name. ErrKeyBytes is also used for BoundBytes.
var (
	ErrKeyBytes = Error{"a key or the end of a range is longer than the limit of %d bytes: " +
		"use shorter keys, and keep large data in values", KeyBytes}
	ErrOperations = Error{"the transaction exceeds the limit of %d compares and operations, " +
		"nested ones included: split it", Operations}
	ErrWork = Error{"the transaction exceeds the limit of %d key visits: split it, " +
		"move its reads to a read-only request, or raise --max-txn-work", DefaultWork}
	ErrResponseBytes = Error{"the response to the write would exceed the limit of %d bytes, so nothing was written: " +
		"return fewer keys, or give the members more memory", 0}
	ErrKeptBytes = Error{"the transaction exceeds the limit of %d MiB for values that it keeps with ignore_value: " +
		"split it", KeptBytes >> 20}

	ErrLeases = Error{"the limit of %d leases is reached: " +
		"revoke leases, attach several keys to one lease, or raise --max-leases", DefaultLeases}
	ErrLeaseShare = Error{"the user has reached its share of the limit of %d leases, which is half of the leases " +
		"that other users do not hold: revoke leases, attach several keys to one lease, " +
		"or raise --max-leases", DefaultLeases}

	ErrAuthBytes = Error{"users and roles would take more than the limit of %d MiB: " +
		"delete those that are not needed", AuthBytes >> 20}
	ErrNameBytes = Error{"the name of a user or role, or a password hash, is longer than the limit of %d bytes: " +
		"use a shorter one", NameBytes}
	ErrUserRoles = Error{"the limit of %d roles for one user is exceeded: " +
		"combine their permissions in fewer roles", UserRoles}

	ErrAlarms = Error{"the limit of %d alarms is reached: run etcdctl alarm disarm", Alarms}
)
