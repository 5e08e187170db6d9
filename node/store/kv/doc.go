// Package kv is the state machine: it applies the commands of the replicated log (package command) to keys (package
// mvcc), leases, users and alarms, and serves reads. It does not depend on Raft: the caller passes the index and term
// of every entry, and the store saves them in the same write as the data.
//
// All members apply the same commands in the same order and reach the same logical state. Nothing local (clock, random
// numbers, map order) influences it. Any change to the outcome of a command needs a new cluster version.
//
//	store.go, view.go          opening and options; the state that readers see
//	types.go, event.go         entries and their results; what watchers and the lessor receive
//	apply.go, batch.go         the path of an entry; what is committed together
//	dedup.go                   each command is applied at most once
//	auth.go, alarm.go          whether permissions and alarms allow a command
//	txn.go, plan.go, work.go   compares; all reads of a write before its first change; the counting of their work
//	removal.go                 deletion of ranges, and of the keys of a lease
//	lease.go, lease_counts.go  grant, revocation and checkpoint; the limits on the number of leases
//	version.go                 the cluster version, and the versions that the members support
//	compact.go                 the compaction command, and how far GC may go
//	read.go, range.go          reads outside the log; limit, filters and order of a range; in chunks: stream.go
//	import.go, generation.go   the snapshot of another member, and the switch to it
//	restore.go                 Loader: fills an empty store from a backup or an etcd; limits.go checks the data first
//	raise.go                   the raised revision after a restore or a recovery, and non-renewable leases
//	hash.go, state_hash.go     checksums that members compare; history_sum.go has the sums for backups
//	damage.go, salvage.go      finding damage; copying what is readable
//	disk_space.go, metrics.go  sizes and metrics
//
// # Rows (cluster version 0.2)
//
// The state consists of rows in an engine. Package mvcc has the rows of keys, and explains the notation. The others are
// (rows.go):
//
//	V                    cluster version. It is the first row, so the receiver of a snapshot checks it first
//	m a                  cluster version, list of the members with their versions as in package command,
//	                     applied index and its term, configuration index, mvcc.State, flags (1): 1 open to clients,
//	                     2 a list of alarms follows, each a member and a type (1), 4 an index follows, and the
//	                     leases that were granted before it are non-renewable; state hash (4), membership.
//	                     Written with every commit
//	m o                  origin of a cluster that did not begin empty: its first revision, the revision of its data
//	                     before that, then the IDs of its ancestors
//	l <lease (8)>        lease: granted TTL in seconds (s), remaining TTL in seconds by the newest checkpoint or
//	                     0 (s), index of the entry that granted it, name of its owner
//	n <origin (8)>       deduplication window of one proposing member: incarnation, floor, then words (8). Bit i of word j
//	                     is set if sequence (floor/64+j)*64+i was applied. Bits below the floor are 0; those
//	                     commands count as applied
//	u                    all users and roles, in the format of package auth; missing before their first change
//
// Any change of a row's format needs a new cluster version. The command that raises it converts the rows.
//
// A snapshot contains all rows in key order. A chunk of it is a sequence of rows, each as length-prefixed key and
// value.
//
// The store also holds the users, the deduplication windows and the leases without their keys in memory.
//
// A damaged store stays in use (damage.go): only the reads that meet the damage fail, and the commands whose outcome
// depends on such a read. Store.Check looks for damage, and Salvage copies what is readable (salvage.go).
//
// # Backups
//
// View.CurrentByRevision reads a state without its history, in the order of revisions. Store.Load writes such a state
// into an empty store: each version keeps its original revision, and the history begins at the revision of the state,
// as after a compaction and GC. The Loader then replays later events, from an archive or from a running etcd.
//
// # Results
//
// Only the member whose client waits needs the responses of a command. For entries with NoAnswer, which are commands of
// other members and entries that are replayed at start, Apply only counts their size. A batch ends early once the
// writes and responses of its entries take about 4 MiB, because an entry can write far more than its own size.
//
// # Limits
//
// A command carries its Limits, and package limit has the fixed ones. A transaction does all its reads before its first
// write (plan.go), and counts their work and their size as it goes (work.go). The counts follow from the logical state,
// so all members reject the same commands. ImportCheck checks data before an import.
//
// A read that is not in the log has no limit of its own. Its caller passes a Budget, and can pause or stop it.
//
// # Checksums
//
// StateHash is a running CRC-32C of everything that commands have written, in order. A put adds the length of the key,
// the key and the version as in row k with a value that is not separated. A deletion adds the length of the key, the
// key and four zero bytes. A change of a lease adds the key and the value of row l, both length-prefixed, with an empty
// value if the lease was revoked. A compaction adds "h" and the compacted revision (8, big-endian),
// both length-prefixed. A change of users or roles adds the key and the value of row u in the same way.
// A change of the alarms adds "ma" and their new list, and a command.VersionChange "V", the cluster version and the
// list of members. After that every command adds its outcome: flags (1): 1 succeeded, 2 duplicate; the number of its
// error (1), see rejectionOf; and the revision (s).
package kv
