package replica

import (
	"errors"

	"raftsman.dev/node/raft"
)

// A Replica connects the Raft core, which does no I/O, to the network and to two workers. The Writer appends batches of
// entries to the log on disk, and sends the messages that had to wait for them. The Applier applies committed entries
// to the store. This file hands the core's output to them. r.received is the snapshot that has arrived from a peer, if
// any.

// ErrNotEmpty is returned if a member whose log is not empty tries to bootstrap a cluster.
var ErrNotEmpty = errors.New("the member is not empty")

// ErrSnapshotStale is returned for a received snapshot that is no longer needed.
var ErrSnapshotStale = errors.New("the snapshot is no longer needed")

// ErrNotDurable is returned if the log cannot be compacted because the store has not made those entries durable yet.
var ErrNotDurable = errors.New("the store has not made these entries durable")

// Pump takes the Raft core's output and starts the resulting work, until no output is left. It never blocks. The order
// of the steps matters.
func (r *Replica) Pump() {
	// First give the core the proposals that were collected into a batch, and then start a ReadIndex round for any
	// waiting reads.
	r.releaseProposals()
	for {
		if ref, ok := r.reads.begin(r.now); ok {
			r.core.Read(ref)
		}

		out := r.core.Take()

		// Send appends before the leader's own write, so that all disks work in parallel (Raft thesis §10.2.1). This is
		// safe because the core counts the leader's copy only after HandleWritten.
		r.send(out.Messages)

		// install must run before write and apply. It makes write hold back the batch that resets the log, and it
		// queues the snapshot ahead of the committed entries that follow it.
		//
		// Votes and acks go through the Writer. If they were sent here, a power failure could make this member vote
		// twice in a term, or lose an entry that the leader committed because of this member's ack (Raft thesis §3.8).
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

// install queues the store's switch to a received snapshot. The log is updated after the store has switched. If in is
// nil, the core has not asked for a switch.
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

// discardStale drops a received snapshot that the core has decided not to install.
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
	// write has held back all batches during the switch. Queue them in order, because each one continues or overwrites
	// the log that the previous one leaves.
	for _, h := range snapshot.held {
		r.queue(h.batch, h.delayed)
	}

	if snapshot.keepLog {
		// The log was kept because it continues the snapshot. The store is now durable up to snapshot.start, so the log
		// can be compacted up to there. If power fails first, the log merely has more entries than the store needs,
		// which is valid.
		r.pendingCompaction = &pendingCompaction{start: snapshot.start, after: r.queued}
		r.startPendingCompaction()
	}
}

// write passes a batch, and the messages that must wait for it, to the Writer. While the store is switching to a
// snapshot, write holds both back. The store and the log cannot change atomically, and only one order survives a crash
// in between. For example, with the store at index 100 and a snapshot at 500:
//
//	store first    the store is at 500, ahead of the log, and reconcile resets the log to 500
//	log first      the log begins after 500 and the store is at 100, so the entries in between are lost
func (r *Replica) write(b raft.Batch, delayed []raft.Message) {
	if b.Empty() && len(delayed) == 0 {
		return
	}

	// Record lease revocations now rather than when they are applied, because a faster member may acknowledge a
	// revocation to its client before this member applies it.
	r.revocations.add(b.Entries)
	if r.switching() {
		r.received.held = append(r.received.held, heldBatch{b, delayed})
		return
	}
	r.queue(b, delayed)
}

// queue hands a batch to the Writer. It remembers the sequence number of the last batch, and of the last batch that
// repairs corrupt entries.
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

// grant passes the results of ReadIndex rounds to the waiting reads.
func (r *Replica) grant(grants []raft.ReadGrant) {
	for _, g := range grants {
		r.reads.grant(g, r.applied)
	}
}

// A ref is the number that matches the core's answer to a request. A proposal's ref is its sequence number. Reads and
// membership changes use separate ranges above that, so the ref also identifies the kind of request.
const (
	firstReadRef   = 1 << 62
	firstChangeRef = 1 << 63
)

// answer delivers the core's acceptances and rejections to the corresponding requests.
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

// observe detects a new membership, term or leader. If there is a new leader, it resends all waiting requests, because
// they may not have reached the old leader, or their entries may be overwritten. A second copy of a proposal is
// harmless, because the store applies each command ID at most once.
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

// hasMoreWork reports whether the core may have more output right away. Take returns only a limited amount of committed
// entries at a time, and a completed read round makes room for the next round.
func (r *Replica) hasMoreWork(out raft.Output) bool {
	return !out.Persist.Empty() || len(out.Messages) > 0 || len(out.Commit) > 0 || len(out.Reads) > 0 ||
		len(out.Refused) > 0
}
