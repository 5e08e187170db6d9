package health

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-logr/logr"

	"raftsman.dev/node/outcome"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/runner"
	"raftsman.dev/node/replication/transport"
	"raftsman.dev/node/replication/wait"
)

// Verdict returns the result of the last check of the member's health.
func (r *Readiness) Verdict() *Verdict { return r.verdict.Load() }

// Monitor checks the member's health until ctx ends, and logs its own and its peers' faults. After each verdict it
// calls checked, which must not block.
func (r *Readiness) Monitor(ctx context.Context, peers *transport.Transport, log logr.Logger, checked func()) {
	confirmations := probe{period: r.period, request: runner.Commands{Runner: r.runner}.ConfirmLeader}
	reads := probe{period: r.period, request: r.read, succeeded: make(chan struct{}, 1)}
	var probes sync.WaitGroup
	probes.Go(func() { confirmations.run(ctx) })
	probes.Go(func() { reads.run(ctx) })

	a := assessor{period: r.period}
	faults := newFaultLog(log, a.limit())
	interval := r.period / checksPerPeriod
	lastCheck := time.Now()
	firstRead := reads.succeeded
	for {
		select {
		case <-ctx.Done():
			probes.Wait()
			return
		case <-time.After(wait.Aligned(interval)):
		case <-firstRead:
			firstRead = nil
		}
		elapsed := time.Since(lastCheck)
		lastCheck = time.Now()

		status := r.runner.Status()
		if firstRead != nil && status.Suffrage(status.Self) == 0 {
			confirmations.reset() // the time before a member has joined is no wait
			reads.reset()
		}

		o := observation{
			status:       status,
			alarms:       r.store.Alarms(),
			peers:        byID(peers.Peers()),
			caughtUp:     firstRead == nil,
			diskFull:     r.runner.DiskFull(),
			confirmation: confirmations.measure(),
			read:         reads.measure(),
			lastRead:     time.Duration(reads.last.Load()),
			logWrite:     r.runner.LogWriteWait(),
			elapsed:      elapsed,
		}
		v := a.assess(o)

		peers.Report(v.expected, a.quorumRoundTrip(o))
		r.runner.ReportDelay(a.delay(o))

		r.verdict.Store(&v)
		if o.caughtUp && !r.hasCaughtUp() {
			close(r.caughtUp) // after the verdict, so that the clients which it lets in find a healthy member
		}
		checked()

		r.UnreadyReason() // updates gRPC's health service

		// An isolated member has closed its connections itself. Warnings about them would bury the cause in its log.
		if r.disabled.Err() == nil {
			faults.update(o, &v)
		}
	}
}

// read waits for what a client's linearizable read waits for.
func (r *Readiness) read(ctx context.Context) error {
	if r.hasCaughtUp() && r.runner.Status().IsDiverged() {
		return outcome.ErrDiverged
	}
	return r.runner.Barrier(ctx)
}

func byID(peers []transport.PeerStatus) map[raft.MemberID]transport.PeerStatus {
	all := make(map[raft.MemberID]transport.PeerStatus, len(peers))
	for _, p := range peers {
		all[p.ID] = p
	}
	return all
}

// probe repeats a request, and measures for how long it has been waiting for a success.
type probe struct {
	period    time.Duration
	request   func(context.Context) error
	succeeded chan struct{} // if not nil, receives a value after a success, unless it holds one

	began    atomic.Pointer[time.Time] // of the first attempt since the last success; nil before that attempt
	last     atomic.Int64              // the wait for the last success, in nanoseconds
	measured time.Duration
}

func (p *probe) run(ctx context.Context) {
	for ctx.Err() == nil {
		p.began.CompareAndSwap(nil, new(time.Now()))
		err := p.request(ctx)
		if errors.Is(err, outcome.ErrNoLeader) || errors.Is(err, outcome.ErrUnknown) {
			continue // the request has timed out, and a pause would delay the first success
		}

		if err == nil {
			p.last.Store(int64(time.Since(*p.began.Load())))
			p.began.Store(nil)
			select {
			case p.succeeded <- struct{}{}:
			default:
			}
		}
		_ = wait.Sleep(ctx, wait.Aligned(p.period/2))
	}
}

// reset makes the present wait begin now.
func (p *probe) reset() {
	if began := p.began.Load(); began != nil {
		p.began.CompareAndSwap(began, new(time.Now()))
	}
}

// measure returns the present wait. It grows by at most a period from call to call: a process that was suspended must
// not send its clients away at the moment at which it can serve them again.
func (p *probe) measure() time.Duration {
	var age time.Duration
	if began := p.began.Load(); began != nil {
		age = time.Since(*began)
	}

	p.measured = min(age, p.measured+p.period)
	return p.measured
}
