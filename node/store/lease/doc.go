// Package lease is the leader's lessor: it decides which leases have expired, which need a checkpoint, and whether a
// keep-alive may be confirmed. It is deterministic: time is an argument, and the caller proposes the resulting
// commands. On every member it receives the lease changes that the store has applied, so that it can start to count as
// soon as the member leads.
//
// # No early expiry
//
// The guarantee depends on four conditions, which the caller ensures:
//
//  1. now comes from a monotonic clock of this process that is not faster than real time. It is read for the call,
//     after the event that the call reports: the arrival of a keep-alive or the application of an entry.
//  2. Renew is called for a request only after a ReadIndex round that began after its arrival has confirmed this
//     member's leadership. Its answer counts only if the store has applied everything that was committed then, or if
//     the lease exists and no entry that waits for the store revokes it. So a lagging applier delays no usual renewal.
//  3. BeginTerm is called after the no-op of the term is applied and ApplyChanges has received all changes before it.
//  4. Only this member proposes the result of Work; it is never forwarded. The command has no effect unless its entry
//     has the term in which it was decided, and no effect on leases that were granted by entries which this member had
//     not applied when it called Work. The second rule protects a lease that reuses the ID of a revoked one while a
//     decision about the old lease waits to be appended.
//
// Guarantee: if a lease was confirmed with its whole TTL for a request that arrived at real time q, or was granted by
// an entry committed at q, no decision taken before q+TTL expires it.
//
// Within one leadership term, the lease expires no sooner than TTL after its renewal. A renewal that is confirmed after
// the expiry was handed out would break the guarantee. Such a lease returns ErrExpiring until the result is known.
//
// Across terms, let the next leader start to count at s. By condition 2 the old leader still had a quorum after q, so
// s > q. If RemainingTTL is 0 in the log before the new no-op, the lease lives until s+TTL. Otherwise RemainingTTL is
// some r, from a checkpoint that was decided at some d < s, when at most r was left (r is rounded up). So d+r ≥ q+TTL
// for every renewal confirmed before d, and s+r is later. Renewals confirmed after d remain. Renew therefore confirms
// nothing while the store holds a RemainingTTL, or while a checkpoint that sets one is in flight. The lease returns
// ErrPending, and Work hands out a checkpoint of 0. Once that is applied, no entry of this or an older term can restore
// the smaller value. A deposed leader that does not know of its successor confirms only requests from before s
// (condition 2), and its checkpoints and expiries have no effect (condition 4).
//
// The guarantee also holds for a request that was confirmed in one term and renewed in a later term of the same member:
// the later term began after q.
//
// # Pauses
//
// If two calls are more than Options.Pause apart, the process was suspended or far too slow, and unread keep-alives
// wait in its sockets. So a lease that runs out is extended by the latest pause since its renewal, and by one Pause in
// which the keep-alives are read. It is extended only once, or repeated pauses would keep a dead client's lock forever.
// For a lease of 10 s that was renewed at 0, with a Pause of 1 s:
//
//	paused from 3 to 60               expires at 68: the 7 s that were left, and 1 s
//	paused for 1.2 s in every 2.2 s   expires at 12.2, or when the process next runs
//
// # Freezes
//
// A frozen store (kv.Store.Frozen) rejects expiries, so the lessor hands out none. Manager.Renew rejects renewals once
// the leader has applied the alarm, so the time of a freeze does not count. A freeze does not restart the TTL either,
// or a cut-over that fails repeatedly would keep a dead client's lock forever. A lease of 10 s that was renewed at 0,
// and frozen from 3 to 60, expires at 67.
//
// # Delay of expiry
//
// If the leader calls Work in time, a lease is handed out once it has expired and its Granularity is over, unless
// Options.InFlight expiries are in flight or Options.BatchInterval limits the rate. A change of leader adds at most
// one Pause, as in etcd, and the TTL or Options.CheckpointInterval with the time to commit the checkpoint. A lease that
// is renewed more often than Options.CheckpointInterval causes no checkpoints, unless they are delayed.
package lease
