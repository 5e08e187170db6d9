package sim

import (
	"context"
	"errors"
	"time"

	"github.com/go-logr/logr"

	"raftsman.dev/node/outcome"
	"raftsman.dev/node/replication/replica"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/store/lease"
)

// This file simulates clients that hold leases. Each successful grant or renewal promises that the lease lasts for its
// TTL from the time of the request. The run fails if a leader expires a lease before then, renews a revoked lease, or
// never expires an abandoned lease.
//
// Nothing here blocks: w.after, h.later and await schedule callbacks in virtual time, which is counted in microseconds.
// A host is the simulated machine of one member, and h.inThisRun wraps a callback so that it is dropped if the host's
// process has exited in the meantime. w.noFaults is set while the cluster starts and in the final phase of a run, in
// which all leases must expire.

// firstLease is the first lease ID that these clients use. Lower IDs belong to housekeeping commands (see
// housekeeping.go).
const firstLease = 100

// heldLease tracks a lease that a client keeps alive. No lease ID is granted twice.
type heldLease struct {
	id, ttl int64
	granted bool
	// promisedUntil is the virtual time before which the lease must not expire.
	promisedUntil int64
	// expiryDecided is when a leader last decided that the lease has expired.
	expiryDecided int64
	revoked       bool
	// released is set once the holder has asked to revoke the lease.
	released bool
}

// openLeases creates the process's production lease manager, driven by virtual time.
func (h *host) openLeases() error {
	w, start := h.w, h.w.now
	clock := lease.Clock{Now: func() time.Duration { return time.Duration(w.now-start) * time.Microsecond }}
	timeouts := lease.Timeouts{Election: leaseElectionTimeout}
	leases, err := lease.NewManager(leaseLog{h}, h.store, timeouts, clock, logr.Discard())
	h.leases = leases
	return err
}

// leaseElectionTimeout is the election timeout of the lease managers.
const leaseElectionTimeout = 500 * time.Millisecond

// leaseLog adapts a host to the lease manager. It only answers queries about leadership and revocation. Its blocking
// methods are stubs, because the simulator proposes commands and confirms leadership itself.
type leaseLog struct{ *host }

func (l leaseLog) Propose(context.Context, command.Command) (kv.Result, error) {
	return kv.Result{}, outcome.ErrStopped
}

func (l leaseLog) Barrier(context.Context) error       { return outcome.ErrStopped }
func (l leaseLog) ConfirmLeader(context.Context) error { return outcome.ErrStopped }
func (l leaseLog) MayRevoke(id int64) bool             { return l.replica.MayRevoke(id) }

func (l leaseLog) LeaderTerm() uint64 {
	if !l.up() || !l.leads() {
		return 0
	}
	return uint64(l.replica.BasicStatus().Term)
}

// applyLeaseChanges passes applied changes to the lease manager, and checks that no lease was revoked too early.
func (h *host) applyLeaseChanges(c kv.Changes) error {
	if err := h.leases.Applied(c); err != nil {
		return err
	}

	for _, x := range c.Leases {
		held := h.w.leases[x.ID]
		if held == nil || !x.Revoked || held.revoked {
			continue
		}

		held.revoked = true
		h.w.count("lease expired")
		if held.expiryDecided < held.promisedUntil && !held.released {
			h.w.fail("lease %d was revoked by a decision at %d us, and was promised until %d us",
				x.ID, held.expiryDecided, held.promisedUntil)
		}
	}
	return nil
}

// proposeLeaseDecisions proposes the lease manager's pending commands and reschedules itself. In production, a
// goroutine does this.
func (h *host) proposeLeaseDecisions() {
	all, next := h.leases.Decisions()
	for _, d := range all {
		for _, id := range d.Work.Expired {
			if held := h.w.leases[id]; held != nil && !held.revoked {
				held.expiryDecided = max(held.expiryDecided, h.w.now)
			}
		}

		leases := h.leases
		p, err := h.propose(d.Command)
		if err != nil {
			leases.Proposed(d, err)
			continue
		}

		await(h.w, p.Done(), func(o replica.Outcome) { leases.Proposed(d, o.Err) })
	}
	h.later(max(next.Microseconds(), millisecond), h.proposeLeaseDecisions)
}

// holdLease starts a client that acquires a lease, keeps it alive for a while, and then releases it or lets it expire.
func (w *World) holdLease() {
	held := &heldLease{id: firstLease + int64(len(w.leases)), ttl: w.between(1, 6)}
	w.leases[held.id] = held
	w.grantLease(held)
}

// grantLease requests the lease, and retries while the request certainly has no effect. Once the lease is granted, the
// client starts to renew it.
func (w *World) grantLease(held *heldLease) {
	if w.noFaults {
		return
	}

	requested := w.now
	retry := func() { w.after(w.between(100*millisecond, second), func() { w.grantLease(held) }) }
	p, err := w.propose(command.Command{Grant: &kv.Lease{ID: held.id, TTL: held.ttl}})
	if err != nil {
		retry()
		return
	}

	await(w, p.Done(), func(o replica.Outcome) {
		if errors.Is(o.Err, outcome.ErrUnknown) || errors.Is(o.Err, outcome.ErrStopped) {
			return // the lease may exist, but the client has no guarantee
		}
		if o.Err != nil {
			retry()
			return
		}
		if o.Result.Err != nil {
			return
		}

		held.granted = true
		held.promisedUntil = max(held.promisedUntil, requested+held.ttl*second)
		w.after(w.between(0, held.ttl*second), func() { w.renewLease(held) })
	})
}

// renewLease renews the lease on a member that considers itself the leader, and schedules the next renewal. The client
// sometimes abandons or releases the lease instead.
//
// Like a real member, it first tries the fast path, renewAhead, which does not wait for the store. If the result
// depends on entries that are not applied yet, it waits for a linearizable read (h.barrier), and then calls
// confirmRenewal.
func (w *World) renewLease(held *heldLease) {
	if w.noFaults || held.revoked || w.rng.IntN(8) == 0 { // the client abandons the lease
		return
	}
	if w.rng.IntN(8) == 0 {
		w.releaseLease(held)
		return
	}

	retry := func() { w.after(w.between(0, held.ttl*second), func() { w.renewLease(held) }) }
	leaders := w.selectHosts(func(h *host) bool { return h.up() && h.leads() && w.now >= h.pausedUntil })
	if len(leaders) == 0 {
		retry()
		return
	}

	h, requested := pick(w, leaders), w.now
	confirm := h.inThisRun(func() { w.confirmRenewal(h, held, requested, 20) })

	h.renewAhead(held.id, func(renewed bool) {
		if renewed {
			held.promisedUntil = max(held.promisedUntil, requested+held.ttl*second)
			w.count("lease renewed")
			return
		}
		await(w, h.barrier(), func(err error) {
			if err == nil {
				confirm()
			}
		})
	})
	// Schedule the next renewal now, whatever the outcome of this one.
	retry()
}

// renewAhead confirms leadership, and then tries to renew the lease without waiting for the store to catch up. It
// passes the result to then, unless the process exits first or the confirmation fails.
func (h *host) renewAhead(id int64, then func(renewed bool)) {
	b := replica.NewConfirmation()
	h.stepLater(0, func() { h.replica.Barrier([]*replica.Barrier{b}) })

	renew := h.inThisRun(func() { then(h.leases.RenewAhead(id) != 0) })
	await(h.w, b.Done(), func(err error) {
		if err == nil {
			renew()
		}
	})
}

// releaseLease revokes the lease through a random member. Once the revocation is acknowledged, no leader may renew the
// lease, even if the leader's own store still contains it.
func (w *World) releaseLease(held *heldLease) {
	running := w.runningHosts()
	if len(running) == 0 {
		return
	}

	held.released = true
	p, err := pick(w, running).propose(command.Command{Revoke: &command.Revocation{Leases: []int64{held.id}}})
	if err != nil {
		return
	}

	await(w, p.Done(), func(o replica.Outcome) {
		l := w.leader()
		if o.Err != nil || o.Result.Err != nil || l == nil {
			return
		}
		l.renewAhead(held.id, func(renewed bool) {
			if renewed {
				w.fail("member %d has renewed lease %d after its revocation was acknowledged", l.id, held.id)
			}
		})
	})
}

// confirmRenewal renews the lease after a linearizable read. It retries up to tries times while the lease manager
// reports that the lease is pending or expiring.
func (w *World) confirmRenewal(h *host, held *heldLease, requested int64, tries int) {
	_, _, err := h.leases.RenewConfirmed(held.id)
	switch {
	case err == nil:
		held.promisedUntil = max(held.promisedUntil, requested+held.ttl*second)
		w.count("lease renewed")
	case tries > 0 && (errors.Is(err, lease.ErrExpiring) || errors.Is(err, lease.ErrPending)):
		w.after(50*millisecond, h.inThisRun(func() { w.confirmRenewal(h, held, requested, tries-1) }))
	}
}

// unexpiredLease returns the ID of a lease that should have expired by now, or 0 if there is none.
func (w *World) unexpiredLease() int64 {
	for id := int64(firstLease); id < firstLease+int64(len(w.leases)); id++ {
		if held := w.leases[id]; held.granted && !held.revoked && !w.revokedUnreported(held) {
			return id
		}
	}
	return 0
}

// revokedUnreported reports whether the lease has expired correctly even though no store reported its revocation. This
// happens if the only member of a cluster loses power right after its store has written the revocation.
func (w *World) revokedUnreported(held *heldLease) bool {
	l := w.leader()
	if l == nil || (held.expiryDecided < held.promisedUntil && !held.released) {
		return false
	}

	view := l.store.View()
	present := false
	err := view.Leases(func(x kv.Lease) bool {
		present = x.ID == held.id
		return !present
	})
	l.failOnError("read the leases", errors.Join(err, view.Close()))
	return !present
}
