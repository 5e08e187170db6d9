package sim

import (
	"fmt"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/replica"
	"raftsman.dev/node/store/command"
)

// Result holds the statistics and the client history of one run.
type Result struct {
	Seed uint64
	// Seconds is the length of the run in virtual time. Faults counts the faults that occurred, by name.
	Seconds int64
	Faults  map[string]int
	// Reached counts how often each Raft safety rule and each departure from the Raft thesis was exercised.
	Reached map[string]int
	// Events is the number of scheduled events, and NextDraw is the next value of the random number generator.
	// Identical runs have identical values.
	Events   int64
	NextDraw uint64
	// History holds the clients' requests, ordered by client. Acked counts the acknowledged writes.
	History []Operation
	Acked   int
}

// The durations of a run's phases, in virtual time.
const (
	chaosTime     = 60 * second
	bootstrapTime = 60 * second
	// healTime is the time in which the group must converge after all faults have ended.
	healTime = 60 * second
	// drainTime is the additional time in which every request must then complete or time out.
	drainTime = 10 * second
)

// Run simulates one cluster. It bootstraps the cluster, injects faults during the chaos phase, and then ends all faults
// and waits for the cluster to converge. It returns the first violation as an error. If report is not nil, it receives
// a trace line for every state change.
func Run(seed uint64, plan FaultPlan, report func(string)) (Result, error) {
	w := newWorld(seed, plan, report)
	defer w.close()

	if err := w.bootstrap(); err != nil {
		return w.report(nil), err
	}

	var clients []*client
	for i := range plan.Clients {
		clients = append(clients, w.addClient(i))
	}

	w.scheduleFaults()
	w.runUntil(w.now+chaosTime, nil)
	if w.failed == nil {
		w.converge()
	}
	return w.report(clients), w.failed
}

// bootstrap creates a cluster on the first host and grows it to the planned size, without faults.
func (w *World) bootstrap() error {
	w.noFaults = true
	w.finalizing = w.plan.Finalized
	first := w.addHost()
	if err := first.replica.Bootstrap(first.member()); err != nil {
		return fmt.Errorf("seed %d: bootstrap: %w", w.seed, err)
	}
	if err := first.join(ourCluster); err != nil {
		return fmt.Errorf("seed %d: join: %w", w.seed, err)
	}
	w.checker.checkWrite(first)
	w.checker.rules.Started(first.replica.Status(), 0) // Bootstrap has replaced the core
	first.pump()

	var learners []raft.Member
	for range w.plan.Members - 1 {
		learners = append(learners, w.addHost().member())
	}

	w.runUntil(w.now+bootstrapTime, func() bool { return w.leader() != nil })
	if w.plan.Finalized {
		w.finalizeAtStart(first)
	}
	if !w.grow(learners) {
		w.fail("the cluster did not reach its size within %d s", bootstrapTime/second)
	}

	w.noFaults = false
	return w.failed
}

// grow adds and promotes the learners, with one request per second. It reports whether all of them became voters in
// time.
func (w *World) grow(learners []raft.Member) bool {
	requested := int64(-second)
	return w.runUntil(w.now+bootstrapTime, func() bool {
		l := w.leader()
		if l == nil || len(w.members()) == 0 {
			return false
		}

		s := l.replica.Status()
		voters, _ := s.Membership.Voters()
		if len(voters) < w.plan.Members && w.now-requested > second {
			requested = w.now
			// The first request adds all learners, and the later requests promote those that have caught up.
			change := raft.Change{AddLearners: learners}
			if len(s.Membership.Members) > 1 {
				change = raft.Change{Promote: w.caughtUpLearners(s)}
			}
			w.after(0, func() { w.change(l, voters, change, "bootstrap") })
		}

		return len(voters) == w.plan.Members
	})
}

// converge ends all faults and checks that the cluster recovers: it elects a leader, acknowledges a write, applies
// every entry on every member, and ends up with equal stores.
func (w *World) converge() {
	w.heal()
	w.trace(0, "all faults end")

	converged := w.runUntilConverged()
	if w.failed != nil {
		return
	}
	if !converged {
		w.fail("not converged %d s after all faults ended: %s", healTime/second, w.describeHosts())
		return
	}

	if err := w.checker.checkFinalStates(w.members()); err != nil {
		w.fail("after all faults ended: %w", err)
	}
	if err := w.checkTimes(w.leader()); err != nil {
		w.fail("%w", err)
	}
	for _, h := range w.members() {
		h.checkWatchersCatchUp()
	}
	w.checkNothingPending()
}

// runUntilConverged retries a write until it is acknowledged, and then waits for hasConverged. It returns false if that
// takes longer than healTime.
func (w *World) runUntilConverged() bool {
	var proposal *replica.Proposal
	written := false
	return w.runUntil(w.now+healTime, func() bool {
		if proposal == nil {
			// After an error, proposal stays nil and the write is retried.
			proposal, _ = w.propose(command.Command{Txn: command.Txn{Success: put("last", "word")}})
			return false
		}

		select {
		case o := <-proposal.Done():
			written = o.Err == nil
			if !written {
				proposal = nil
			}
		default:
		}
		return written && w.hasConverged()
	})
}

// checkNothingPending checks that no request, message or snapshot stays pending after the last request.
func (w *World) checkNothingPending() {
	var left string
	w.runUntil(w.now+drainTime, func() bool {
		left = w.pendingWork()
		return left == ""
	})
	if left != "" && w.failed == nil {
		w.fail("%d s after the group converged: %s", drainTime/second, left)
	}
	w.checkImmediateAppend()
}

// checkImmediateAppend checks that an idle leader appends a proposal immediately instead of waiting to batch it. The
// check is skipped if the leader is still writing to its disk, or has not yet noticed that disk space is available
// again.
func (w *World) checkImmediateAppend() {
	l := w.leader()
	if w.failed != nil || l == nil {
		return
	}

	before := l.replica.BasicStatus()
	if l.writing || len(l.results) > 0 || before.Space != (raft.Space{}) {
		return
	}

	p, err := l.replica.Register(command.Command{Txn: command.Txn{Success: put("at rest", "")}}, l.replica.Now())
	l.failOnError("propose at rest", err)
	if err != nil {
		return
	}

	l.replica.Propose([]*replica.Proposal{p})
	l.replica.Pump()
	if now := l.replica.BasicStatus(); now.Last != before.Last+1 {
		w.fail("a proposal waits although nothing is in flight")
	}
}

// pendingWork describes the first piece of unfinished work that it finds, or returns "" if there is none.
func (w *World) pendingWork() string {
	for _, h := range w.runningHosts() {
		switch {
		case h.replica.PendingProposals() > 0:
			return fmt.Sprintf("member %d has %d proposals without an outcome", h.id, h.replica.PendingProposals())
		case h.incoming != nil:
			return fmt.Sprintf("member %d waits for a snapshot that no member sends", h.id)
		case len(h.deferred) > 0:
			return fmt.Sprintf("member %d has %d events pending after a pause", h.id, len(h.deferred))
		}
	}

	if l := w.leader(); l != nil { // PendingProposals does not include the operator's membership changes
		if s := l.replica.Status(); s.Last != s.Applied {
			return fmt.Sprintf("the leader has not applied entries %d to %d", s.Applied+1, s.Last)
		}
	}
	if id := w.unexpiredLease(); id != 0 {
		return fmt.Sprintf("lease %d has not expired, and no client renews it", id)
	}
	if n := w.net.waitingMessages(); n > 0 {
		return fmt.Sprintf("%d messages wait in the network", n)
	}

	return ""
}

// heal ends every fault and starts each host that still has its data.
func (w *World) heal() {
	w.noFaults = true
	w.healed = true
	w.net.heal()
	for _, h := range w.hosts {
		// A size of 0 makes the disk unlimited.
		h.disk.SetSize(0)
		// Damage of this kind must keep the member from starting. Check that before the fault is cleared below.
		if h.diskFault.damaged && !h.diskFault.dataLost && !h.up() {
			h.start() // this start must fail
		}
		// Clear the disk fault, except on a host that has no data directory.
		if !h.diskFault.dataLost && h.diskFault.kind != notStarted {
			h.diskFault = diskFault{}
		}

		if h.up() {
			// Set without arguments removes all injected errors, here from the file system and from the store's engine.
			h.faulty.Set()
			h.backend().Set()
			h.diskDelay = 0
			h.lag = 0
			h.clock = clock{}
			h.pausedUntil = 0
			h.resume()
		}

		h.restart()
	}

	w.completeUpgrade()
	w.after(0, w.runOperatorLoop)
}

// runOperatorLoop runs every second during the recovery phase. It runs the operator, and makes members detect any
// hidden damage.
func (w *World) runOperatorLoop() {
	w.runOperator()
	w.exposeAlterations()
	for _, h := range w.hosts {
		h.scrub()
	}
	w.after(second, w.runOperatorLoop)
}

// hasConverged reports whether every member has applied the leader's whole log, and no data is lost or altered.
func (w *World) hasConverged() bool {
	all := w.members()
	if len(all) == 0 {
		return false
	}

	last := uint64(w.leader().replica.BasicStatus().Last)
	for _, h := range all {
		caughtUp := h.up() && h.store.Applied().Index >= last
		altered := h.alteration.active || h.diverged
		if !caughtUp || !w.checker.hasRecovered(h) || altered {
			return false
		}
	}
	return true
}

func (w *World) describeHosts() string {
	text := ""
	for _, h := range w.runningHosts() {
		b := h.replica.BasicStatus()
		text += fmt.Sprintf("; m%d %v term %d leader %d commit %d log %d-%d applied %d lost %d rebuilding %v",
			h.id, b.Role, b.Term, b.Leader, b.Commit, b.First, b.Last, h.store.Applied().Index, b.Lost, b.Rebuilding)
	}
	return text
}

// report returns the Result of the run. Requests that are still pending count as having an unknown outcome.
func (w *World) report(clients []*client) Result {
	r := Result{
		Seed:     w.seed,
		Seconds:  w.now / second,
		Faults:   w.Faults,
		Reached:  w.checker.rules.Reached(),
		Events:   w.scheduled,
		NextDraw: w.rng.Uint64(),
	}
	for _, c := range clients {
		if c.pending != nil {
			c.recordUnknown()
		}
		for _, op := range c.history {
			if op.Kind != Get && !op.Unknown {
				r.Acked++
			}
			r.History = append(r.History, op)
		}
	}
	return r
}

// close closes the stores of all hosts.
func (w *World) close() {
	for _, h := range w.runningHosts() {
		h.replica.Stop()
		_ = h.sender.Close()
		h.closeWatchers()
		h.failOnError("close the store", h.store.Close())
	}
}
