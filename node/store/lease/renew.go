package lease

import (
	"time"

	"raftsman.dev/node/outcome"
	"raftsman.dev/node/store/kv"
)

// Renew restarts the lease with its full TTL, and returns that TTL in seconds. The caller must first confirm its
// leadership with a ReadIndex round that started after the request arrived. A lease whose time has run out can still be
// renewed until Work returns it as expired.
//
// kv.ErrLeaseNotFound is final. After outcome.ErrNotLeader, the caller forwards the request to the leader. After
// ErrExpiring or ErrPending, it waits and retries.
func (le *Lessor) Renew(id int64, now time.Duration) (ttl int64, err error) {
	t := le.read(now)
	l, err := le.find(id)
	switch {
	case err != nil:
		return 0, err

	// A restore may have rolled back the keys of this lease. Its holder must give up its locks, and every client does
	// that when its lease is gone. The lease is not extended, so that its keys expire although the holder retries.
	case l.NonRenewable:
		return 0, kv.ErrLeaseNotFound

	// The revocation of an expiring lease may already be in the log, and would delete the lease regardless of what
	// Renew promises.
	case l.is(expiring):
		return 0, ErrExpiring
	}

	// The lease is extended even if the renewal cannot be confirmed yet. Living longer than promised is allowed, and
	// the lease must not expire while the renewal waits. The lease's queue entry is now too early, which Work corrects
	// when it reaches that entry.
	l.begin(t, seconds(l.TTL), le.opt.CheckpointInterval)
	l.state &^= extended

	// A checkpoint is the remaining TTL, saved in the log, that the next leader starts from. Suppose it says that 100 s
	// of 1,000 s are left. If the renewal were confirmed now and this leader failed, the lease would expire 900 s
	// early. The checkpoint must therefore be reset through the log first.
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
