// Package lease implements lease expiry on the leader. The Lessor decides which leases have expired, which need a
// checkpoint (a log entry that saves the remaining TTL for the next leader), and whether a keep-alive may be confirmed.
// It is deterministic: the time is an argument, and the caller proposes the resulting commands. On every member, the
// Lessor receives the lease changes that the store has applied, so that it can start the timers as soon as the member
// becomes leader. The Manager connects the Lessor to the log, the store and the clock.
//
// # No early expiry
//
// The guarantee below depends on four conditions, which the Lessor's caller must ensure:
//
//  1. The argument now comes from a monotonic clock of this process that is not faster than real time. It is read after
//     the event that the call reports, such as the arrival of a keep-alive or the application of an entry.
//  2. Renew is called for a keep-alive only after two checks. First, a ReadIndex round that started after the
//     keep-alive arrived has confirmed that this member is the leader. Second, the Lessor is up to date about the
//     lease. The second check passes if the store has applied everything that was committed at the time of that round.
//     It also passes if the store has the lease and no unapplied entry revokes it. This shortcut keeps a lagging store
//     from delaying normal renewals.
//  3. BeginTerm is called after the term's no-op entry is applied, and ApplyChanges has received all earlier changes.
//  4. The result of Work is proposed only by this member, and never forwarded. The command has no effect unless its
//     entry has the term in which it was decided. It also has no effect on leases granted by entries that this member
//     had not applied when it called Work. This last rule protects a new lease that reuses the ID of a revoked lease
//     while a decision about the old lease is still waiting to be appended.
//
// Guarantee: if a keep-alive that arrived at real time q was confirmed with the full TTL, or the lease was granted by
// an entry committed at q, then no decision made before q+TTL expires the lease.
//
// Within one leadership term, a lease expires no sooner than TTL after its renewal. Confirming a renewal after Work has
// returned the lease as expired would break the guarantee, so Renew returns ErrExpiring until the outcome of the
// revocation is known.
//
// Across terms, the danger is a checkpoint that understates the remaining time. For example, a lease of 60 s is renewed
// at time 0, and a checkpoint at time 50 saves a RemainingTTL of 10 s. If the leader confirmed another renewal at 51
// and then failed, the next leader would expire the lease about 10 s later, instead of at 111.
//
// Renew therefore confirms nothing while the store holds a RemainingTTL for the lease, or while a checkpoint that sets
// one is in flight. It returns ErrPending instead, and Work returns a checkpoint of 0, which resets the saved value.
// Once the reset is applied, no entry of this or an older term can restore the smaller value.
//
// To see that this is enough, let s be the time at which the next leader starts its timers. By condition 2, the old
// leader still had a quorum after q, so s > q. There are two cases:
//
//   - If the lease's RemainingTTL is 0 in the log before the new no-op, the lease lives until s+TTL.
//   - Otherwise RemainingTTL is some r, from a checkpoint that was decided at some time d < s when at most r was left
//     (r is rounded up). No renewal was confirmed after d, so d+r ≥ q+TTL. The lease lives until s+r, which is later.
//
// A deposed leader that does not know of its successor confirms only requests from before s (condition 2), and its
// checkpoints and expiries have no effect (condition 4).
//
// The guarantee also holds if leadership was confirmed for a request in one term, and the same member renews the lease
// in a later term, because the later term began after q.
//
// # Pauses
//
// If two calls are more than Options.Pause apart, the process was suspended or badly starved, and unread keep-alives
// may be waiting in its sockets. A lease that runs out is therefore extended by the length of the latest pause since
// its renewal, plus one Options.Pause in which to read the keep-alives. It is extended only once, because otherwise
// repeated pauses would keep a dead client's lock forever. For example, with a Pause of 1 s, for a lease of 10 s that
// was renewed at time 0:
//
//	paused from 3 to 60               expires at 68: the 7 s that were left, and 1 s
//	paused for 1.2 s in every 2.2 s   expires at 12.2: the TTL of 10 s, only the latest pause of 1.2 s, and 1 s
//	                                  (or, if the process is paused at 12.2, when it next runs)
//
// # Freezes
//
// While the CORRUPT alarm is active, the store is frozen (kv.Store.Frozen) and rejects expiries, so the Lessor proposes
// none. Clients cannot renew their leases either, because Manager.Renew rejects renewals once the leader has applied
// the alarm. A lease's timer therefore stops during a freeze: a lease of 10 s that was renewed at 0, and frozen from 3
// to 60, expires at 67.
//
// The timer does not restart with the full TTL, because freezes can repeat. For example, a migration to a new cluster
// freezes the old cluster on purpose, and unfreezes it if the attempt fails. If each attempt restarted the TTL, a dead
// client could keep its lock forever.
//
// # Maximum delay of expiry
//
// If the leader calls Work on time, Work returns a lease as soon as its expiry time, rounded up to Options.Granularity,
// has passed, unless Options.InFlight or Options.BatchInterval limits the rate.
//
// A leader change delays the expiry by at most the sum of two times:
//
//   - One Options.Pause, which gives clients time to find the new leader, as in etcd.
//   - The time that the lease had used up but the log does not show. Without a checkpoint, this is at most the TTL.
//     With checkpoints, it is at most Options.CheckpointInterval plus the time to commit one.
//
// A lease that is renewed more often than Options.CheckpointInterval causes no checkpoints, unless its renewals are
// delayed.
package lease
