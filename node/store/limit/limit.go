// Package limit has the limits of the state machine, and their errors. They bound what every member must do and
// keep for a log entry. Packages kv and auth check them when the entry is applied, by counting, so all members reject
// the same commands. A rejected command changes nothing.
//
// The constants are frozen like the format of commands: they decide what a log means. The limits that are settings
// travel in the command (command.Limits).
package limit

import "fmt"

// Limits of keys and transactions.
const (
	// KeyBytes is the maximum length of a stored key. The storage engine keeps keys in its indexes and its manifest.
	KeyBytes = 8 << 10
	// BoundBytes is the maximum length of any other key: one that is read, compared or deleted, or a bound of a range
	// or a permission. The next page of a list begins at the last key and a zero byte.
	BoundBytes = KeyBytes + 1
	// Operations is the maximum number of compares and operations in a transaction, in both branches and at all depths.
	Operations = 1 << 16
	// DefaultWork is the default for the work of a write, in keys that it visits. Package kv defines what counts.
	DefaultWork = 1_000_000
	// KeptBytes is the maximum size of the values that a transaction keeps with IgnoreValue, besides the first one.
	KeptBytes = 8 << 20
)

// Limits of leases.
const (
	// DefaultLeases is the default for the number of leases. A member holds each in about 250 bytes of memory.
	DefaultLeases = 200_000
	// MaxLeases is the highest setting for the number of leases. It bounds the memory to read a backup.
	MaxLeases = 2_000_000
	// RootLeasePart says that only users with the role root may grant the last twentieth of the leases.
	RootLeasePart = 20
)

// Limits of users and roles.
const (
	// AuthBytes is the maximum encoded size of all users and roles, and so bounds their number. A member holds them in
	// memory, and writes them again at each change.
	AuthBytes = 2 << 20
	// NameBytes is the maximum length of the name of a user or a role, and of a password hash.
	NameBytes = 1 << 10
	// UserRoles is the maximum number of roles of one user. The check of a permission may search all of them.
	UserRoles = 1000
)

// Alarms is the maximum number of alarms that clients have activated. A member writes them with every batch.
const Alarms = 64

// Error is the type of this package's errors. Each names a limit and says what to do.
type Error struct {
	format string // of the message, with one verb for the limit
	limit  int
}

// Error returns the message.
func (e Error) Error() string { return fmt.Sprintf(e.format, e.limit) }

// At returns the error for another value of the limit. It matches e.
func (e Error) At(limit int) Error { return Error{e.format, limit} }

// Is reports whether target is the error for the same limit, at any value.
func (e Error) Is(target error) bool {
	other, ok := target.(Error)
	return ok && other.format == e.format
}

// The errors for the limits of the same names. ErrKeyBytes is also that for BoundBytes.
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
