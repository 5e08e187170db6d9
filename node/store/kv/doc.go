// Package kv is the replicated state machine. It applies the commands of the Raft log (package command) to keys
// (package mvcc), leases, users and alarms, and serves reads. It does not depend on Raft: the caller passes the index
// and term of every entry, and the store saves them in the same atomic write as the data.
//
// All members apply the same commands in the same order, and reach the same logical state. Nothing local, such as the
// clock, random numbers or map order, may influence that state. Any change to the outcome of a command requires a new
// cluster version.
//
//	store.go, view.go          opening and options; the state that readers see
//	types.go, event.go         entries and their results; the changes that watchers and the lessor receive
//	apply.go, batch.go         how an entry is applied; the changes that are committed together
//	dedup.go                   ensures that each command is applied at most once
//	auth.go, alarm.go          whether permissions and alarms allow a command
//	txn.go, plan.go, work.go   compares; the read phase of a transaction; counting its work
//	removal.go                 deletion of ranges, and of the keys of a lease
//	lease.go, lease_counts.go  grant, revocation and checkpoint; the limits on the number of leases
//	version.go                 the cluster version, and the versions that the members support
//	compact.go                 the compaction command, and garbage collection (GC)
//	times.go                   the time at which each revision was written
//	read.go, range.go          reads outside the log; limit, filters and order of a range; stream.go reads in chunks
//	import.go, generation.go   receiving a snapshot from another member, and switching to it
//	restore.go                 Loader: fills an empty store from a backup or etcd; limits.go checks the data first
//	standby.go                 the commands of a standby; standby_actions.go applies the changes in them
//	raise.go                   the revision bump after a restore or a recovery, and non-renewable leases
//	hash.go, state_hash.go     checksums that members compare; history_sum.go has the checksums for backups
//	damage.go, salvage.go      detecting corruption; copying the readable data
//	disk_space.go, metrics.go  sizes and metrics
//
// # Row formats
//
// The state consists of rows (key-value pairs) in a storage engine. Package mvcc describes the rows that hold keys. The
// other rows follow (rows.go), with the row's key on the left and the fields of its value on the right. (8) means a
// fixed size of 8 bytes, (s) means a signed varint, and other numbers are unsigned varints.
//
//	V                    cluster version. It is the first row, so the receiver of a snapshot checks it first
//	m a                  cluster version, list of the members with their versions as in package command,
//	                     applied index and its term, configuration index, mvcc.State, flags (1): 1 open to clients,
//	                     2 a list of alarms follows, each a member and a type (1), 4 an index follows, and the
//	                     leases that were granted before it are non-renewable, 8 the Unix time (s) of the newest
//	                     revision follows (from cluster version 0.3 on), 16 the state of a standby follows (from 0.4
//	                     on, see Standby.append); state hash (4), membership. Written with every commit
//	m o                  origin of a cluster that did not begin empty: its first revision, the revision of its data
//	                     before that, then the IDs of its ancestors
//	l <lease (8)>        lease: granted TTL in seconds (s), remaining TTL in seconds by the newest checkpoint or
//	                     0 (s), index of the entry that granted it, name of its owner
//	n <origin (8)>       deduplication window of one proposing member: incarnation, floor, then words (8). Bit i of
//	                     word j is set if sequence number (floor/64+j)*64+i was applied. Bits below the floor are 0,
//	                     and those commands count as applied
//	p <number (8)>       a step that a standby has staged, in the format of package command
//	t <revision (8)>     Unix time (s), or 0, of the revisions after the previous row t up to this revision (from
//	                     cluster version 0.3 on)
//	u                    all users and roles, in the format of package auth; missing before their first change
//
// Any change to a row format requires a new cluster version. The command that raises the version converts the rows.
//
// A snapshot contains all rows in key order. It is sent in chunks, each a sequence of rows encoded as a length-prefixed
// key and value.
//
// The store also keeps the users, the deduplication windows and the leases (without their keys) in memory.
//
// A corrupt store stays in use (damage.go). Only the reads that hit the corruption fail, and the commands whose outcome
// depends on such a read. Store.Check searches for corruption, and Salvage copies the readable data (salvage.go).
//
// # Backups
//
// View.SortByRevision reads the current keys without their history, in revision order. Store.Load writes such a
// state into an empty store. Each version keeps its original revision, and the history begins at the state's revision,
// as it would after a compaction and GC. The Loader then replays later events, from a backup archive or from a running
// etcd.
//
// # Results
//
// Only the member whose client is waiting needs a command's responses. For entries with NoAnswer, which are other
// members' commands and entries replayed at startup, Apply only computes the response size. A batch ends early once the
// writes and responses of its entries take about 4 MiB, because an entry can write far more than its own size.
//
// # Limits
//
// Each command carries its configurable limits (command.Limits), and package limit defines the fixed limits. A
// transaction does all its reads before its first write (plan.go), and counts their work and size as it goes (work.go).
// The counts depend only on the logical state, so all members reject the same commands. ImportCheck checks data against
// the limits before an import.
//
// A read that does not go through the log has no built-in limit. Its caller passes a Budget, through which it can pause
// or stop the read.
//
// # State hash
//
// StateHash is a running CRC-32C of everything that commands have written, in order. Each change adds these bytes:
//
//   - A put: the key's length, the key, and the version as in a version row (k) with an inline value.
//   - A deletion: the key's length, the key, and four zero bytes.
//   - A lease change: the key and the value of row l, both length-prefixed. The value is empty if the lease was
//     revoked.
//   - A compaction: "h" and the compacted revision (8, big-endian), both length-prefixed.
//   - A change of users or roles: the key and the value of row u, both length-prefixed.
//   - A change of the alarms: "ma" and the new list of alarms, in the same way.
//   - A new time: the key and the value of the row t that it adds, in the same way.
//   - A command.VersionChange: "V", and the cluster version with the list of members, in the same way.
//   - A command of a standby: "p" and the new Standby, in the same way.
//
// After its changes, every command adds its outcome: flags (1): 1 succeeded, 2 duplicate; its error code (1), see
// rejectionOf; and the revision (s).
package kv
