// Command hostile checks that no request stops a cluster. It attacks three members of Raftsman that use TLS and
// authentication, each with 256 MiB of memory and a volume of 500 MiB. Run it with `make hostile`, as root on Linux.
//
// # Attacks
//
// A seed determines the sequence of attacks, but not their timing. Three run at the same time. They are dealt from a
// shuffled deck that has random requests for every method of the API (requests.go), over gRPC and the JSON gateway, and
// scenarios that need several steps or a particular shape (scenarios.go, raw.go, unauthenticated.go). Sizes, counts,
// nesting and parallelism are extreme. Clients may leave responses unread, cancel at once, or send incomplete or
// damaged requests. Every call has a deadline of 24 hours, so that a timer that a member forgets shows as a leak.
//
// Each attacker has its own address. Two may write one prefix each, one may read all keys, and one has a certificate
// that names no user. Root does not attack.
//
// # Rounds
//
//  1. Root stores a lease with 20,000 keys, and some large values. In the first round, the attack "rejected calls"
//     then runs alone, followed by a check for leaks.
//  2. The attacks run for three minutes, until the time is over, or until the disks are full.
//  3. An attacker fills the disks, and then sends the writes that a full cluster still accepts.
//  4. During these attacks root deletes, revokes, compacts and disarms.
//  5. The attackers disconnect, and the members are checked for leaks.
//  6. Every five minutes, and in the last round, the attacks resume, and all members are killed and started again.
//  7. The attacks end. Root saves a snapshot, deletes the attackers' keys and compacts, until puts succeed again.
//
// A run lasts at least until the deck has been dealt once.
//
// # What must hold
//
//   - No member exits. None goes 10 s without serving a linearizable read to root on a new connection, or without
//     passing its liveness probe.
//   - A member's anonymous memory and its socket buffers together stay within its limit, as cgroup v2 demands. This is
//     also checked under cgroup v1 (memory.go).
//   - In step 2, and until the disks are full, every request of a well-behaved user succeeds within 10 s of its
//     scheduled time, and it loses no lease. At most 2 % move to another member, because theirs has become unavailable.
//     No other error is retried. The p99 is only reported.
//   - In step 5, the live heap and the goroutines of each member return to their baseline from before the first attack.
//     The memory of stored data is not counted (leaks.go). A failure lists the call stacks that have grown the most.
//   - Each step of root succeeds within a minute.
//   - All members serve reads within 10 s after their start, and have equal keys at the end.
//   - The attacks had an effect: every method was called, and the members executed those that users may call.
//
// The attackers share the processors with the members, so latencies need an otherwise idle machine.
//
// # Everything at once
//
// Before the rounds, a single member with 128 MiB gets all the state that clients can make it keep in memory: users,
// roles and permissions up to their limit, a full cache of tokens, the most leases with a key each, and long keys
// (everything.go). It must then serve lists of 12 MB beside puts of 1 MB, also after a restart, and root must be able
// to repair it. RUN=everything runs only this test.
//
// # Options of make hostile
//
//	FOR=1m      duration (default 20m)
//	SEED=N      repeat the attacks of this seed
//	RUN=KV/Txn  only the attacks whose names match this regular expression, and print each (--only, --verbose)
//
// # Capacity
//
// `make bench SUITE=capacity` tests the other side of the same defences: a member serves responses of a third of its
// memory, and names the limit above that.
//
// Each row is a legitimate request (capacity_rows.go), sent over TLS to a member with default settings and a memory
// limit of 256 MiB, and then of 1 GiB. In its promised size it must be served: its response is complete within a
// minute, without a retry. Half as large again, it may also be refused with an error that names the limit; watchers get
// etcd's "too many requests". No member may exit.
//
// The flags, as in `make bench SUITE=capacity FLAGS='--memory 256'`:
//
//	--only 'delete|revoke'  only the rows whose names match
//	--memory 256            only this limit, in MiB
//	--members 3             three members in place of one, for three times the CPU time
package main
