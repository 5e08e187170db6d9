package lease

import (
	"time"

	"raftsman.dev/node/outcome"
	"raftsman.dev/node/store/kv"
)

// Renew restarts the lease with its full TTL, and returns that TTL in seconds. The caller must first confirm its
// leadership with a ReadIndex round that started after the request arrived. A lease whose time has run out can still be
// renewed until Lessor.Work, which the leader calls periodically, has selected it for revocation.
//
// kv.ErrLeaseNotFound is final. After outcome.ErrNotLeader, the caller forwards the request to the leader. After
// ErrExpiring or ErrPending, it waits and retries.
func (le *Lessor) Renew(id int64, now time.Duration) (ttl int64, err error) {
	// read advances the lessor's clock to now. t is never earlier than a previous reading.
	t := le.read(now)
	l, err := le.find(id)
	switch {
	case err != nil:
		return 0, err

	// A restore marks a lease as non-renewable if it may have rolled back the lease's keys. The holder must then give
	// up its locks, which every client does when it is told that its lease is gone. The lease is not extended, so its
	// keys expire even if the holder retries.
	case l.NonRenewable:
		return 0, kv.ErrLeaseNotFound

	// The revocation of an expiring lease may already be in the log, and would delete the lease regardless of what
	// Renew promises.
	case l.is(expiring):
		return 0, ErrExpiring
	}

	// Restart the timer even if the renewal cannot be confirmed below. Living longer than promised is allowed, and the
	// lease must not expire while the renewal waits. The lease keeps its old place in the expiry queue, which Work
	// corrects when it gets there.
	l.begin(t, seconds(l.TTL), le.opt.CheckpointInterval)
	l.state &^= extended // forget that the lease had run out and was given more time

	// A checkpoint saves the remaining TTL in the log (l.RemainingTTL), so that the next leader can start from it.
	// Suppose it says that 100 s of 1,000 s are left. If the renewal were confirmed now and this leader failed, the
	// lease would expire 900 s early. If a checkpoint exists or is being proposed, it must therefore be reset through
	// the log first. The flag renewed records that a renewal waits for that reset.
	if l.RemainingTTL > 0 || l.is(checkpointing) {
		l.state |= renewed
		le.queueReset(l)
		return 0, ErrPending
	}

	return l.TTL, nil
}

// TimeLeft returns the granted and the remaining TTL in seconds. The remaining TTL is truncated, as in etcd, and is
// never negative. The error is kv.ErrLeaseNotFound or outcome.ErrNotLeader. Unlike Renew, TimeLeft changes nothing, so
// it is safe without confirming leadership.
func (le *Lessor) TimeLeft(id int64, now time.Duration) (granted, left int64, err error) {
	t := le.read(now)
	l, err := le.find(id)
	if err != nil {
		return 0, 0, err
	}
	return l.TTL, min(int64(max(le.deadline(l)-t, 0)/time.Second), l.TTL), nil
}

func (le *Lessor) find(id int64) (*lease, error) {
	if le.term == 0 {
		return nil, outcome.ErrNotLeader
	}
	l := le.leases[id]
	if l == nil {
		return nil, kv.ErrLeaseNotFound
	}
	return l, nil
}
