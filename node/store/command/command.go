package command

import (
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/version"
)

// Revision is the store's logical time, as in etcd: 1 for an empty store, and one more for each transaction that
// writes.
type Revision int64

// ID uniquely identifies a command. It consists of the proposing member's ID, that member's incarnation, and a sequence
// number within the incarnation.
type ID struct {
	Origin      uint64
	Incarnation uint64
	Seq         uint64
}

// Command is one command in the replicated log. A proposer may send a command again, so it may appear in the log
// several times, but it is applied at most once: the store remembers the IDs that it has applied.
//
// Floor lets the store forget old IDs. It is the lowest sequence number for which the proposer is still waiting for a
// result. The store rejects commands below the highest Floor that it has seen from that proposer as duplicates.
type Command struct {
	// Version selects the encoding. It is the cluster version that the proposing member had applied, and 0 stands for
	// version.First. The command is executed under the cluster version at its log position, which may be later.
	Version version.Version
	ID      ID
	Floor   uint64
	// Caller is the client that has sent the command. It is set only while authentication is enabled.
	Caller auth.Caller
	Limits Limits
	// Time is the Unix time, in seconds, at which the proposing member received the command, or 0 if it is unknown (see
	// package clustertime). It becomes the time of the revisions that the command writes. Versions before
	// version.RevisionTimes omit it.
	Time int64
	// At most one of the following fields is set. If none is, the command is the transaction in Txn. Open marks the
	// cluster as open to clients. Each field has a Kind.
	Open       bool
	Compact    *Compaction
	Grant      *Lease // only ID and TTL are used
	Revoke     *Revocation
	Checkpoint *Checkpoint
	Auth       *auth.Change
	Alarm      *AlarmChange
	Versions   *VersionChange
	Role       *RoleRequest
	Replay     *Replay

	Txn Txn
}

// Limits bounds the cost of a command. The limits are part of the command, so all members reject the same commands
// regardless of their own configuration. A rejected command changes nothing, and may be proposed again with higher
// limits.
type Limits struct {
	// Work is the number of keys that a transaction's ranges may visit before it fails with limit.ErrWork. 0 stands for
	// limit.DefaultWork with FreePass.
	Work int
	// FreePass makes two things cost no Work: the keys in deleted ranges, and the first two scans of any key by
	// compares and reads. This allows operations that are large by nature, such as deleting a prefix of any size. Such
	// a command may take as long as three scans of the store, so set FreePass only on the last attempt, together with
	// the highest Work.
	FreePass bool
	// ResponseBytes limits the memory of the keys and values that a transaction returns. A larger response fails with
	// limit.ErrResponseBytes. 0 means no limit.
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
// are deleted in one revision. If there is only one lease and it does not exist, the command fails with
// ErrLeaseNotFound. If there are several, missing leases are skipped.
//
// Term is 0 for a client's request. When the leader revokes expired leases, it sets two fields that keep an outdated
// decision from taking effect:
//
//   - Term is the leader's term. In a log entry of any other term, the command does nothing and returns ErrFenced.
//   - AppliedIndex is the leader's applied index at the time of the decision. A lease that was granted after that index
//     is a new lease with a reused ID, and is skipped.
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

// Lease is a lease as the store saves it.
type Lease struct {
	ID int64
	// TTL is the granted time to live, in seconds.
	TTL int64
	// RemainingTTL is the remaining TTL according to the newest checkpoint, in seconds. 0 means the full TTL.
	RemainingTTL int64
	// Granted is the index of the entry that granted the lease. It distinguishes leases that reuse an ID after a
	// revocation.
	Granted uint64
	// Owner is the user that granted the lease. It is empty if authentication was disabled then, or if the lease was
	// imported.
	Owner string
	// NonRenewable marks a lease from before a restore or a recovery that raised the revision. Renewals and puts fail
	// as if it did not exist. It keeps its ID and its keys until it expires or is revoked.
	NonRenewable bool
}

// IsInternal reports whether the command was issued by the cluster itself or by the operator, and thus needs no
// authenticated user.
func (c *Command) IsInternal() bool {
	switch kind := c.Kind(); kind {
	case KindRevoke:
		return c.Revoke.Term != 0
	case KindAuth:
		return c.Auth.Op == auth.SetManaged
	default:
		return kinds[kind].isInternal
	}
}

// IsExpiry reports whether the command is the leader's revocation of expired leases.
func (c *Command) IsExpiry() bool { return c.Kind() == KindRevoke && c.IsInternal() }
