//go:build linux

package torture

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"raftsman.dev/hack/e2e/lib/members"
	"raftsman.dev/node/server/etcdapi/v3lockpb"
)

const (
	// mildRequestTimeout is longer than a member lets a request wait, so that the clients see the member's error.
	mildRequestTimeout = 15 * time.Second
	// abandonedTTL is short, so that the bound of the lease passes during a repeated fault.
	abandonedTTL = 3 * time.Second
	// schedulingNoise is the delay that the checks tolerate. It is what longestStall leaves of five election timeouts,
	// with the shortest timeout.
	schedulingNoise = 250 * time.Millisecond
	// quietLatency is ten times what a put takes without a fault, on a machine that has CPU time to spare.
	quietLatency = 50 * time.Millisecond
)

type interval struct{ from, to time.Time }

func (i interval) length() time.Duration { return i.to.Sub(i.from) }

func (i interval) overlap(other interval) time.Duration {
	return max(0, min(i.length(), other.length(), i.to.Sub(other.from), other.to.Sub(i.from)))
}

// mildRecord is what only the trial of a generated row records.
type mildRecord struct {
	stalls    []interval
	abandoned time.Time                 // when the abandoned lease was granted
	expired   atomic.Pointer[time.Time] // when the first witness saw the end of the abandoned lease
	disturbed atomic.Bool               // the machine was busy: see schedulingNoise and quietLatency
}

// runMildFault starts the further calls of the witnesses and the load, and causes each stall.
func (x *trial) runMildFault(ctx context.Context, load func()) error {
	for i, w := range x.witnesses {
		if err := x.addWaiter(ctx, w.client.ActiveConnection(), fmt.Sprint("lock-", i), callLock); err != nil {
			return err
		}
	}
	if err := x.abandonLease(ctx); err != nil {
		return fmt.Errorf("abandon a lease: %w", err)
	}
	for _, w := range x.witnesses {
		x.requests.Go(func() { x.list(ctx, w) })
	}
	x.work.Go(x.detectNoise)

	x.began = time.Now()
	for i := range x.row.mild.stalls {
		if i > 0 {
			pause(ctx, x.row.mild.gap)
		}

		from := time.Now()
		if err := x.beginFault(ctx); err != nil {
			return err
		}
		if i == 0 && load != nil {
			x.requests.Go(load)
		}

		pause(ctx, x.row.mild.stall)
		if err := x.endFault(); err != nil {
			return err
		}
		x.stalls = append(x.stalls, interval{from: from, to: x.healed})
	}

	// The witnesses go on for as long as there is something to see.
	if load != nil {
		pause(ctx, time.Until(x.began.Add(workDuration-afterFault)))
	}
	x.awaitWitnesses(ctx, "an abandoned lease does not end", func(*witness) bool { return x.expired.Load() != nil })
	return nil
}

// requireLocks checks that each waiting call gets its lock, and then a new client. It must follow judgeMild, which
// takes every end of a Lock call for a miss.
func (x *trial) requireLocks(ctx context.Context) error {
	results, err := x.checkLocks(ctx)
	if slices.ContainsFunc(results, func(r lockResult) bool { return r.WaiterFailed || r.Blocked }) {
		x.miss("a lock cannot be acquired")
	}
	return err
}

// abandonLease puts a key with a lease that is never renewed. All witnesses watch it, because some may be stalled.
func (x *trial) abandonLease(ctx context.Context) error {
	const key = "abandoned"
	for _, w := range x.witnesses {
		deletions := w.client.Watch(ctx, key, clientv3.WithFilterPut())
		x.work.Go(func() {
			if response := <-deletions; len(response.Events) > 0 {
				x.expired.CompareAndSwap(nil, new(time.Now()))
			}
		})
	}

	c := x.witnesses[x.size()].client
	lease, err := c.Grant(ctx, int64(x.scaled(abandonedTTL)/time.Second))
	if err != nil {
		return err
	}

	x.abandoned = time.Now()
	_, err = c.Put(ctx, key, "", clientv3.WithLease(lease.ID))
	return err
}

// list lets a witness list a few keys for as long as it sends requests.
func (x *trial) list(ctx context.Context, w *witness) {
	for range ticks(x.sending, 2*requestInterval) {
		once, cancel := context.WithTimeout(ctx, mildRequestTimeout)
		_, _ = w.client.Get(once, witnessPrefix, clientv3.WithPrefix()) // w.calls records a failure
		cancel()
	}
}

// detectNoise notices if this process runs late. It carries the members' packets and disk writes, and ends the stalls.
func (x *trial) detectNoise() {
	const period = schedulingNoise / 5

	last := time.Now()
	for now := range ticks(x.sending, period) {
		if late := now.Sub(last) - period; late > schedulingNoise {
			x.events.add("the test is late by %s", seconds(late))
			x.disturbed.Store(true)
		}
		last = now
	}
}

// judgeMild checks that the clients have noticed nothing but a delay. No request may be running.
func (x *trial) judgeMild(ctx context.Context) {
	h := mildHistory{stalls: x.stalls, lag: x.row.mild.stall + x.row.mild.election}
	for _, w := range x.witnesses {
		h.puts = append(h.puts, w.puts...)
	}
	h.puts = slices.DeleteFunc(h.puts, request.failed)
	slices.SortFunc(h.puts, func(a, b request) int { return a.ended.Compare(b.ended) })

	if latency := medianLatency(between(h.puts, x.firstClient, x.began)); latency > quietLatency {
		x.events.add("puts took %v before the fault", latency)
		x.disturbed.Store(true)
	}

	for _, w := range x.witnesses {
		x.judgeCalls(h, w)
	}
	for _, what := range x.figures.mildMisses(x.row) {
		x.miss(what)
	}

	if expired := x.expired.Load(); expired != nil {
		ttl := x.scaled(abandonedTTL)
		lived := expired.Sub(x.abandoned)
		x.note("a lease of %v ended after %s", ttl, seconds(lived))
		if lived > expiryBound(ttl, x.longestGap(h.puts), x.figures.LeaderChanges) {
			x.miss("an abandoned lease ends late")
		}
	}

	if err := x.awaitProbes(ctx); err != nil {
		x.events.add("after the fault: %v", err)
		x.miss("a member is not ready after the fault")
	}
}

func (x *trial) judgeCalls(h mildHistory, w *witness) {
	if w.calls.closed.Load() > 0 {
		x.miss("closed connection")
	}

	for _, c := range w.calls.failedCalls() {
		if miss := h.judge(c); miss != "" {
			x.events.add("%s: %s ended at %s, after %s: %v",
				w.name, c.method, c.to.Format("15:04:05.000"), seconds(c.length()), c.err)
			x.miss(miss)
		}
	}
}

// awaitProbes waits until the probes and the metrics of all members answer.
func (x *trial) awaitProbes(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, waitLimit)
	defer cancel()

	return x.group.Await(ctx, func(ctx context.Context) error {
		for _, m := range x.group.Members {
			for _, path := range []string{"/readyz", "/livez", "/metrics"} {
				if _, err := members.Get(ctx, "http://"+m.Metrics+path); err != nil {
					return err
				}
			}
		}
		return nil
	})
}

// mildMisses returns the bounds of a generated row that the figures miss. A repeated fault stays with its member, so
// leadership has no reason to move twice.
func (f figures) mildMisses(r row) []string {
	return trueKeys(map[string]bool{
		"lost leases":            f.LostLeases > 0,
		"leadership flaps":       f.LeaderChanges > 1,
		"needless leader change": r.sameLeader && f.LeaderChanges > 0,
	})
}

// expiryBound returns how long an abandoned lease may live: twice its TTL, and for each change of the leader one TTL
// and the time without a leader. outage is the longest time in which no put succeeded, which bounds that time. The
// revocation is a write, and may wait for one more outage.
func expiryBound(ttl, outage time.Duration, leaderChanges int) time.Duration {
	return 2*ttl + time.Duration(leaderChanges)*(ttl+outage) + outage + timeNoise
}

// mildHistory is what can excuse a failed call.
type mildHistory struct {
	stalls []interval
	puts   []request     // the successful puts of all witnesses, in the order of their ends
	lag    time.Duration // how much later than the others a stalled member may learn of an election
}

// judge returns the miss that a failed call is, or "" if an election or the fault itself explains it.
func (h mildHistory) judge(c failedCall) string {
	noLeader := errors.Is(c.err, rpctypes.ErrGRPCNoLeader)
	interrupted := noLeader || errors.Is(c.err, rpctypes.ErrGRPCLeaderChanged) || c.timedOut()

	// etcd's client requires a leader for its stream of renewals.
	if c.method == pb.Lease_LeaseKeepAlive_FullMethodName && noLeader && h.hasElection(interval{c.to, c.to}) {
		return ""
	}

	switch {
	case c.method == v3lockpb.Lock_Lock_FullMethodName:
		return "ended Lock call"
	case lasts(c.method):
		return "ended stream"
	case interrupted && h.hasElection(c.interval):
		return ""
	case noLeader:
		return "no leader reported without an election"
	case c.timedOut() && h.stalledFor(c.interval) >= c.length()/2:
		return ""
	}
	return "failed request"
}

// timedOut includes a write that was refused because it had waited for too long in a member's queue.
func (c failedCall) timedOut() bool {
	queued := errors.Is(c.err, rpctypes.ErrGRPCRequestTooManyRequests) && c.length() >= requestTimeout
	return queued || errors.Is(c.err, rpctypes.ErrGRPCTimeout) || status.Code(c.err) == codes.DeadlineExceeded
}

// hasElection reports whether the first put after an interval has a later term than the puts before the interval.
func (h mildHistory) hasElection(i interval) bool {
	var before uint64
	for _, put := range h.puts {
		switch {
		case before == 0 || put.ended.Before(i.from.Add(-h.lag)):
			before = max(before, put.term)
		case put.began.After(i.to):
			return put.term > before
		}
	}
	return false
}

func (h mildHistory) stalledFor(i interval) (sum time.Duration) {
	for _, stall := range h.stalls {
		sum += stall.overlap(i)
	}
	return sum
}
