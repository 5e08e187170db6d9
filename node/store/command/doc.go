// Package command defines the contents of the replicated log: the commands that change the store, their encoding, the
// checks that need no state, and the units in which their work is counted. Package kv applies the commands.
//
//	command.go, txn.go, alarm.go  the types
//	kind.go                       the kinds of commands, and the table of their properties
//	version.go                    the command that raises the cluster version
//	standby.go, step.go           the commands of a standby, and the changes that they carry
//	codec.go                      the encoding described below
//	check.go                      validation that does not depend on the store's state
//	duplicate_writes.go           etcd's rule against writing a key twice in one transaction
//	compress.go                   compression of large values, once, by the member that receives them
//	work.go                       the units of Limits.Work
//	disk_space.go                 estimates for disk space reservations
//
// All members must interpret the log identically. Any change here, except to the disk space estimates, therefore
// requires a new cluster version (see package version).
//
// # Encoding
//
// Numbers are unsigned varints, except that (s) denotes a signed varint and (1) a single byte. Byte strings are
// length-prefixed. A list is its length, at most 65536, followed by its elements. Transactions are nested at most 256
// deep. The numbers after "flags" are bit values.
//
// A command starts with the fields in the first row. The row for its kind then gives the remaining fields. The fields
// from origin to floor serve to detect duplicates, and the caller is the user who sent the request. Both are explained
// below. "Seen index" is the index that the leader had applied when it decided on the command.
//
//	command       version, origin, incarnation, sequence, floor, the caller's name and number, limits, kind (1), then
//	0 txn         a transaction
//	1 open        nothing
//	2 compact     revision (s)
//	3 grant       lease (s), TTL in seconds (s)
//	4 revoke      term, seen index, list of leases (s); see Revocation
//	5 checkpoint  term, seen index, list of: lease (s), remaining TTL in seconds (s); see Checkpoint
//	6 auth        a change of users or roles, in the format of package auth
//	7 alarm       member, type (1): 1 NOSPACE, 2 CORRUPT; flags (1): 1 activate
//	8 versions    list of: member, lowest and highest version; flags (1): 1 raise; see VersionChange
//	9 role        flags (1): 1 promote, 2 detach, 4 migration; confirmation; from cluster version 0.4 on
//	10 replay     number of earlier replays, mode (1), step; from cluster version 0.4 on
//
//	limits     work, flags (1): 1 free pass; bytes of the response, leases; see Limits
//	txn        list of compares, list of operations if all compares hold, list of operations otherwise
//	compare    target (1): 0 version, 1 create revision, 2 modification revision, 3 value, 4 lease;
//	           result (1): 0 equal, 1 greater, 2 less, 3 not equal; key, end, number (s), value
//	operation  kind (1), then
//	1 range    flags (1): 1 keys only, 2 count only; order (1): 0 none, 1 ascending, 2 descending;
//	           sort target (1): 0 key, 1 version, 2 create revision, 3 modification revision, 4 value;
//	           key, end, limit (s), revision (s), lowest and highest modification revision (s, s),
//	           lowest and highest create revision (s, s)
//	2 put      flags (1): 1 return the previous version, 2 keep the value, 4 keep the lease, 8 the value is a
//	           block of S2, at most 16 times smaller than its content; key, value, lease (s)
//	3 delete   flags (1): 1 return the previous versions; key, end
//	4 txn      a transaction
//
// From cluster version 0.3 on, 128 may be added to the kind of a command. A Unix time in seconds, above 0, then follows
// the kind; see Command.Time.
//
// The "free pass" flag exempts deleted ranges, and the first two scans of each key, from the work limit. S2 is a
// compression format. Trailing bytes and unknown flags, kinds, targets or orders make a command malformed.
//
// # Steps
//
// A step is a byte string. Its first byte is 1 if the rest is a block of S2, at most 16 times smaller than its content,
// and 0 otherwise. The content is a sequence of actions, each a kind (1) and the fields in its row. A step is decoded
// only when it is applied, and a malformed step is rejected then.
//
//	1 reset     nothing
//	2 load      revision (s), keys
//	3 loaded    revision (s), history sum
//	4 events    keys, continues (1)
//	5 users     all users and roles as a byte string, in the format of package auth
//	6 leases    leases, flags (1): 1 the first part, 2 the last part
//	7 compact   revision (s)
//	8 note      branch, until (s), archives (1), spent confirmation, outcome
//	9 doubt     nothing
//	10 adopt    revision to raise to (s), branch number, list of ancestors
//	11 serve    number of the role request
//
//	keys        list of: key, value, create revision, modification revision, version, lease, time (all s); leases
//	leases      list of: lease (s), TTL in seconds (s), owner, non-renewable (1)
//
// # Callers
//
// A command without a caller has an empty name and the number 0. While authentication is enabled, a command fails
// unless the caller's permissions at that position in the log allow it. The cluster's internal commands need no caller:
// open, versions, role, replay, checkpoint, revoke with a term, and the operator's change of users. Automatic
// compaction runs as the root user. The caller of a grant becomes the owner of the lease.
//
// # Duplicates
//
// A command is applied at most once, although a member may propose it again. Each origin (proposing member) numbers its
// commands, starting over with each incarnation of the member (see package raft). A command also carries a floor: the
// lowest sequence number for which the origin still waits. A floor above the command's own number counts as that
// number.
//
// For each origin, the store tracks the newest incarnation, the highest floor, and a window of the sequence numbers
// that were applied from the floor on. A newer incarnation starts with an empty window. A command is skipped as a
// duplicate if:
//
//   - its incarnation is older than the newest,
//   - its sequence number is below the floor, or 65536 or more above it, or
//   - its sequence number is already in the window.
//
// A range in a transaction sees the transaction's earlier writes, unless it specifies a revision.
package command
