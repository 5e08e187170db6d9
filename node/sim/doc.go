// Package sim is a deterministic simulator that tests whole clusters under injected faults. Each member runs the
// production replica, with its Raft core, log, store and data directory. Everything around the members is simulated and
// determined by a seed: time, the network, disks, clients and an operator. All events run one after another on a single
// goroutine. A World is one simulated cluster, and a host is the simulated machine of one member.
//
// A run has two phases. In the chaos phase, the FaultPlan determines which faults occur and how often, and safety is
// checked at every step. In the recovery phase all faults end, and the cluster must converge within a fixed amount of
// virtual time: it must have one leader, every member must have applied every entry, and all stores must be equal.
// After that, no request, message or snapshot may remain pending. Finally, the client histories are checked for
// linearizability.
//
// # Faults
//
// The simulator loses, delays and duplicates messages, partitions the network, kills and pauses processes, cuts the
// power, disturbs clocks, and makes disks slow, full or faulty. recurringFaults in fault_plan.go has the list. When a
// process exits, its peers are notified (raft.Core.PeerStopped), but the notification may be lost, late or false. They
// are not notified of a power loss.
//
// # Limits on damage
//
// No protocol can recover data whose last copy is gone, so a run with unlimited damage would fail without showing a
// bug. The simulator therefore damages data only if a correct cluster can recover, and then requires that it does
// recover. tolerated_faults.go implements most of these limits.
//
// A whole disk. The simulated operator replaces a member that has lost its data with a new member. That membership
// change needs a quorum, so a disk is destroyed only if a majority of the voters keep theirs.
//
// Log entries. A member repairs a damaged entry with a copy from a peer. Any number of members may therefore lose an
// entry, as long as one voter still has it in its log or store. The last copy may be lost only if a quorum never
// received the entry, because that quorum can elect a leader that overwrites it.
//
// The end of the log. A damaged log must fail to open, or report the entries that it has lost. It cannot do that for
// its last write: until a later write records it as durable, damage to that write looks like a write that a crash
// interrupted. The simulator first tries each damage on a copy of the disk, and skips it if it is undetectable.
//
// Stores. A member rebuilds a damaged store from a peer's snapshot and its own log. If the damage is detected
// immediately, one intact peer whose state reaches the start of that log is enough. Damage that stays hidden is limited
// to a minority of the stores, because the member keeps compacting its log in the meantime, and may discard entries
// that the rebuild needs.
//
// Silent changes. The simulator may alter a row in one store at a time, which only a comparison of the members' state
// checksums can detect. That must happen by the end of the recovery phase, and no other member may be reported as
// diverged. Until then the altered member sends no snapshots, which would spread the change, and its reads are not
// checked.
//
// # Checks
//
// Package raft/rules specifies what a member may do. The simulator reports every step and message of every member to
// that package (see state_checker.go), as well as every log write, which it reads back from the disk (see
// log_checker.go). It also checks that stores are equal at the same index, and that a restarted log still holds
// everything that was durable. At the end, the test prints how often it exercised each fault, each rule and each
// departure from the Raft thesis.
//
// A failure message includes the seed. The seed replays the run exactly, because the stores use a deterministic
// in-memory engine. With FaultPlan.Pebble, the stores use real Pebble on an in-memory file system that simulates power
// loss. Pebble's own goroutines decide when to flush, so such a run does not always replay exactly.
//
// # Production code in the simulator
//
// The table shows which packages under node take part in a simulation. A package without a row of its own is covered by
// the row of its parent directory. A test in hack/lint checks that every package is covered by some row.
//
//	raft                        runs
//	raft/rules                  checks every step
//	version                     runs: hosts are upgraded and rolled back, and the upgrade is finalized
//	outcome                     provides errors
//	shell                       formats messages
//	progress                    not used: it reports on backups, restores and imports
//	wait                        not used: nothing blocks in virtual time
//	logging                     its output is discarded
//	metrics                     the log and the store update counters, which nothing reads
//
//	disk                        runs, on the in-memory disk of vfs/vfstest, which loses power and injects errors
//	disk/extsort                not used: only backups and imports sort
//
//	store                       runs; its invariants are checked at every start and at the end
//	store/engine/lsm            runs only if FaultPlan.Pebble is set, because Pebble is not deterministic
//	store/engine/memory         replaces Pebble otherwise
//	store/lease                 runs; events call the steps of Manager.Run and Manager.Renew
//	store/watch                 runs, with watchers of all keys; ticks call Hub.Step (watchers.go)
//	store/compactor             not used: compactions are proposed at random (housekeeping.go)
//	store/auth                  not used: authentication stays disabled; the tests of kv cover its commands
//	store/prefixes              not used: it only reads
//
//	replication                 runs in part, as follows
//	replication/replica         runs, with the batching of proposals
//	replication/clustertime     runs, with skewed and stepped wall clocks (wall_clocks.go)
//	replication/storage         runs: opening, damaged stores, recorded divergence, free space, log compaction
//	replication/storage/ondisk  not used: it connects storage to a real disk and clock
//	replication/snapshot        runs, with resume and rate limit; events call the steps of Send and Receive
//	replication/transport       its handshake decisions and peer records run; connections are simulated
//	replication/runner          replaced by events that call the replica, the log writer and the applier (env.go)
//	replication/membership      replaced by the simulated operator, which calls the replica
//	replication/upgrade         replaced by the simulated operator, which proposes the cluster version
//	replication/bootstrap       not used: the simulator bootstraps the first replica directly
//	replication/splitbrain      not used: there is only one cluster
//	replication/survey          not used: only the bootstrap and the split brain checks ask for descriptions
//	replication/repair          replaced by a model of its reactions to damage (store.go, altered_state.go)
//	replication/activity        not used: it only observes the runner
//	replication/handover        not used: it passes on connections
//
//	server                      not used: the simulated clients call the replica directly
//	convert                     not used: its tests use real members and files
//	migrate                     not used: its tests use real members
//	standby                     not used: its tests use real members in virtual time
//	backup                      not used: its tests use real members and files
//	config                      not used: the fault plan holds the settings
//	invariants                  not used: the simulator calls the checks itself
//	nodetest                    not used: it starts real members for other tests
//	integration                 not used: it has only tests
//	compatibility               not used: it has only tests
//
// # Replay a seed
//
// `make sim` runs random seeds for two minutes, or longer with FOR=10m or HOURS=1. A failure ends with a command such
// as `make sim SEED=6`, which repeats the run and prints every event. Use the same commit, because after any code
// change the same seed may produce a different run.
//
// For the same reason, a seed is not a regression test. When you fix a bug that the simulator found, add a test to the
// package that had the bug, and check that the test fails without the fix.
package sim
