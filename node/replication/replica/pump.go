package replica

import (
	"errors"

	"raftsman.dev/node/raft"
)

// ErrNotEmpty: a member whose log is not empty cannot bootstrap a cluster.
var ErrNotEmpty = errors.New("the member is not empty")

// ErrSnapshotStale: the received snapshot was no longer needed.
var ErrSnapshotStale = errors.New("the snapshot is no longer needed")

// ErrNotDurable: the store has not yet made durable what is to be removed from the log.
var ErrNotDurable = errors.New("the store has not made these entries durable")

// Pump starts the effects that the core returns, in this order, until there are none left. It never blocks.
func (r *Replica) Pump() {
	r.releaseProposals()
	for {
		if ref, ok := r.reads.begin(r.now); ok {
			r.core.Read(ref)
		}

		out := r.core.Take()

		// Appends leave before the leader's own write, so that all disks work in parallel (thesis §10.2.1). That is
		// safe because the core counts the leader's copy only after HandleWritten.
		r.send(out.Messages)

		// install must precede write and apply: it makes write hold back the batch that restarts the log, and it queues
		// the snapshot ahead of the committed entries that follow it.
		//
		// Votes and acks go through the Writer. If they were sent here, a power failure could make this member vote
		// twice in a term, or lose an entry that the leader has committed on its ack (thesis §3.8).
		r.install(out.Install)
		r.write(out.Persist, out.MessagesAfterPersist)
		r.apply(out.Commit)

		r.grant(out.Reads)
		r.answer(out.Accepted, out.Refused)
		r.startFetchesAndSnapshots(out.Fetches, out.Snapshots)
		r.report(out)
		if !r.hasMoreWork(out) {
			return
		}
	}
}

// apply queues committed entries for the Applier.
func (r *Replica) apply(entries []raft.Entry) {
	if len(entries) > 0 {
		r.applier.queue(applyWork{entries: entries})
		r.env.ApplierReady()
	}
}

func (r *Replica) send(msgs []raft.Message) {
	if len(msgs) > 0 {
		r.env.Send(msgs)
	}
}

// install queues the switch to a received snapshot. The log follows once the store has switched.
func (r *Replica) install(in *raft.Install) {
	if in == nil {
		r.discardStale()
		return
	}
	r.received.switching, r.received.keepLog = true, in.KeepLog
	r.applier.queue(applyWork{install: r.received.image})
	r.env.ApplierReady()
}

// switching reports whether the store is switching to a snapshot.
func (r *Replica) switching() bool { return r.received != nil && r.received.switching }

// discardStale drops a received snapshot that the core has not installed.
func (r *Replica) discardStale() {
	if r.received != nil && !r.received.switching {
		r.received.image.Discard()
		r.received.done <- ErrSnapshotStale
		r.received = nil
	}
}

// installed updates the log after the store has switched to a snapshot.
func (r *Replica) installed() {
	snapshot := r.received
	r.received = nil
	snapshot.done <- nil
	// The order must be kept: each batch continues or overwrites the log that the previous batch leaves.
	for _, h := range snapshot.held {
		r.queue(h.batch, h.delayed)
	}

	if snapshot.keepLog {
		// The state at start is durable. If power fails before the log is compacted, the log has more entries than the
		// store needs at the next start, which is valid.
		r.pendingCompaction = &pendingCompaction{start: snapshot.start, after: r.queued}
		r.startPendingCompaction()
	}
}

// write passes a batch and the messages that depend on it to the Writer, or holds both back while the store switches to
// a snapshot. Store and log cannot change atomically, and only one order survives a crash in between. With a store at
// index 100 and a snapshot at 500:
//
//	store first    the store is at 500, ahead of the log: reconcile restarts the log there
//	log first      the log begins after 500, the store is at 100: the entries in between are gone
func (r *Replica) write(b raft.Batch, delayed []raft.Message) {
	if b.Empty() && len(delayed) == 0 {
		return
	}

	// This cannot wait until this member applies the entries: a faster member may acknowledge a revocation first.
	r.revocations.add(b.Entries)
	if r.switching() {
		r.received.held = append(r.received.held, heldBatch{b, delayed})
		return
	}
	r.queue(b, delayed)
}

func (r *Replica) queue(b raft.Batch, delayed []raft.Message) {
	if !b.Empty() {
		r.queued = b.Seq
	}
	if len(b.Repairs) > 0 {
		r.repaired = b.Seq
	}
	r.writer.queue(b, delayed)
	r.env.WriterReady()
}

func (r *Replica) grant(grants []raft.ReadGrant) {
	for _, g := range grants {
		r.reads.grant(g, r.applied)
	}
}

// The ref of a proposal is its sequence number. The refs of reads and changes have their own ranges above that, so that
// an answer can be matched to its request.
const (
	firstReadRef   = 1 << 62
	firstChangeRef = 1 << 63
)

// answer delivers the core's answers to the requests.
func (r *Replica) answer(accepted []raft.Accepted, refused []raft.Refused) {
	for _, a := range accepted {
		r.finishChange(a.Ref, ChangeOutcome{At: a.At})
	}
	for _, f := range refused {
		switch {
		case f.Ref >= firstChangeRef:
			r.finishChange(f.Ref, ChangeOutcome{Err: &RefusedError{Reason: f.Reason}})
		case f.Ref >= firstReadRef:
			r.reads.refuse(f.Ref)
		case f.Forwarded:
			r.proposals.refusedByLeader(f.Ref, f.Reason, r.now)
		default:
			r.proposals.refused(f.Ref, f.Reason, r.now)
		}
	}
}

func (r *Replica) finishChange(ref uint64, o ChangeOutcome) {
	if done, ok := r.changes[ref]; ok {
		delete(r.changes, ref)
		done <- o
	}
}

func (r *Replica) startFetchesAndSnapshots(fetches []raft.Fetch, snapshots []raft.MemberID) {
	for _, f := range fetches {
		r.env.Fetch(f)
	}
	for _, to := range snapshots {
		r.trackSnapshot(to)
		r.env.SendSnapshot(to)
	}
}

func (r *Replica) report(out raft.Output) {
	if len(out.Events) > 0 {
		r.env.Events(out.Events)
	}
	if out.Removed {
		r.env.Removed()
	}
	r.observe()
}

// observe detects a new membership, term or leader. When there is a new leader, it sends all waiting requests again:
// they may not have reached the old leader, or their entries may be overwritten. Proposal explains why a second copy is
// harmless.
func (r *Replica) observe() {
	last, s := r.lastStatus, r.core.BasicStatus()
	r.lastStatus = s
	if now := r.clusterSpace.Load(); now == nil || *now != s.Space {
		r.clusterSpace.Store(new(s.Space))
	}
	if s.Config != last.Config {
		r.env.MembershipChanged(r.core.Membership())
	}
	if s.Leader != 0 && (s.Leader != last.Leader || s.Term != last.Term) {
		r.reads.requeueRefused()
		r.propose(r.proposals.due(r.now, true))
	}
}

// hasMoreWork reports whether the core may have more work at once. One Take returns only a bounded amount of committed
// entries, and an answered read round makes room for the next round.
func (r *Replica) hasMoreWork(out raft.Output) bool {
	return !out.Persist.Empty() || len(out.Messages) > 0 || len(out.Commit) > 0 || len(out.Reads) > 0 ||
		len(out.Refused) > 0
}
