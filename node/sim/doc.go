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
// # Production code
//
//	package                     part in the simulator
//	raft                        runs
//	raft/quorum                 runs
//	raft/codec                  runs
//	raft/rules                  checks every step
//	outcome                     its errors are used
//	logging                     warnings are discarded
//	shell                       only formats messages
//	metrics                     log and store count, without a clock; nothing reads the counts
//	metrics/metricstest         none: it is for other tests
//	compatibility               none: it has only tests
//	invariants                  not needed: the simulator calls the checks itself
//	version                     runs: hosts are upgraded and rolled back, and the upgrade is finalized
//
//	disk                        the layer of files
//	disk/wal                    runs, on a simulated disk
//	disk/datadir                runs
//	disk/vfs                    its interfaces are used
//	disk/vfs/vfstest            the disk in memory, which loses power and injects errors
//	disk/extsort                none: it sorts only for backups and imports
//
//	store                       the layer of the replicated state
//	store/kv                    runs, with its state hashes
//	store/mvcc                  runs; its invariants are checked at every start and at the end
//	store/command               runs
//	store/engine                runs
//	store/engine/lsm            runs if FaultPlan.Pebble is set
//	store/engine/memory         the engine otherwise; for tests only, because Pebble is not deterministic
//	store/lease                 runs; events call the steps of Manager.Run and Manager.Renew
//	store/compactor             none: compactions are proposed at random (housekeeping.go)
//	store/auth                  none: authentication stays disabled; the tests of kv cover its commands
//	store/watch                 runs, with watchers of all keys; ticks call Hub.Step (watchers.go)
//	store/prefixes              none: it only reads
//
//	replication                 the layer of the replicated log
//	replication/replica         runs, with the batching of proposals
//	replication/storage         runs: opening, damaged stores, recorded divergence, free space, log compaction
//	replication/storage/ondisk  none: it connects storage to a real disk and clock
//	replication/snapshot        runs, with resume and rate limit; events call the steps of Send and Receive
//	replication/transport       the decisions of the handshake and the records of peers run; connections do not
//	replication/runner          none: events call the replica, the log writer and the applier (env.go)
//	replication/membership      none: the simulated operator requests changes and assignments from the replica
//	replication/activity        none: it only observes the runner
//	replication/handover        none: it passes on connections
//	replication/wait            none: nothing blocks in virtual time
//
//	backup                      none: it works on stopped members and on files. Its tests use real members
//	backup/archive              none: it only reads the store
//	backup/migrate              none: it needs a running etcd
//	backup/newcluster           none: it works on a stopped member
//	backup/etcdfile             none: it converts the state of one store
//	backup/etcdclient           none: a client
//	backup/objectstore          none: files, S3 and Azure
//	backup/progress             none: output for people
//
//	server                      the layer of the ports
//	server/etcdapi              none: simulated clients call the replica
//	server/intercept            none: it serves ports
//	server/etcderr              none: it serves ports
//	server/adminport            none: the simulated operator calls the replica
//	server/login                none: authentication stays disabled
//	server/clientport           none: it serves ports
//	server/gate                 none: it serves ports
//	server/gateway              none: it serves ports
//	server/certs                none: it serves ports
//	server/listen               none: it serves ports
//	server/health               none: it serves ports
//	server/admission            none: it serves ports
//	server/admission/grpclimit  none: it serves ports
//	server/admission/fair       none: it serves ports
//
//	config                      none: the fault plan holds the settings
//	nodetest                    none: it starts real members for other tests
//	integration                 none: it has those tests
//
// The network and the operator are simulated.
//
// # Faults
//
// When a process exits, its peers are notified (raft.Core.PeerStopped). They are not notified of a power loss. These
// notifications may be lost, late or false. failover_test.go checks that true notifications lead to an immediate
// election, and that false notifications to a minority do not.
//
// Links can have a limited bandwidth and a queue. steady_load_test.go checks that such a cluster recovers from a burst
// or a fault even though the load never pauses.
//
// A fault is counted only once it has taken effect. A member's data is destroyed only if each half of the current
// membership keeps a majority of intact copies. The simulated operator then replaces the member with a new member that
// has a new ID and an empty disk. Log damage is first tried on a copy of the disk. The damaged log must fail to open,
// report the entries that it lost, or still hold everything that matters. The exception is the last write before a
// crash, which can disappear without a trace until a later write records it as durable. There is no guarantee for such
// a write, so the simulator does not damage it.
//
// Any number of members may lose an entry, provided that another voter still has it in its log or store, or that a
// quorum never received it (see tolerated_faults.go). By the end of the recovery phase, each lost entry must be
// repaired, replaced or truncated. A minority of the stores may be damaged at any time. More stores are damaged only if
// the damage is detected immediately and an intact store covers the start of their logs.
//
// The simulator may also silently alter a row in one store at a time. Until the change is detected, that member sends
// no snapshots, so that the altered state does not spread. The change must be detected by the end of the recovery
// phase, and no other member may be reported as diverged. Reads from an altered store are not checked.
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
// Only this package's own tests use it.
//
// # Replay a seed
//
// `make sim` runs random seeds for two minutes, or longer with FOR=10m or HOURS=1. A failure ends with a command such
// as `make sim SEED=6`, which repeats the run and prints every event. Use the same commit, because after any code
// change the same seed may produce a different run.
//
// When you have fixed a bug that the simulator found, add a line to BUGS.md. All seeds there run with every
// `go test ./node/sim`.
package sim
