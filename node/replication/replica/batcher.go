package replica

import "raftsman.dev/node/raft"

// maxDelayedProposals is how many proposals the batcher holds back at most.
const maxDelayedProposals = 512

// proposalBatcher batches proposals on the leader. While the Writer writes a batch, the next batch cannot begin anyway:
// new proposals wait for it, and then share one append to each peer, one fsync and one iteration of every member.
// Proposals also wait while they are fewer than the uncommitted entries: with 100 entries in flight, 3 proposals wait
// until 97 entries are committed or 97 more proposals have arrived. So with many clients few batches are in flight,
// and with few clients a proposal mostly waits only for the Writer. No timer is involved: with nothing in flight a
// proposal passes at once. Where a disk or a quorum hangs, proposals pass with the next tick, or when there are
// maxDelayedProposals of them.
type proposalBatcher struct {
	proposals []*Proposal
	forwards  []raft.Message // proposals of other members
	count     int            // of proposals in both
	ticked    bool           // since the last iteration
}

// Propose accepts registered proposals. They reach the core with one of the next calls of Pump.
func (r *Replica) Propose(ps []*Proposal) {
	r.batcher.proposals = append(r.batcher.proposals, ps...)
	r.batcher.count += len(ps)
}

// Receive passes messages of peers, which have passed CheckMessage, to the core.
// Forwarded proposals reach it with one of the next calls of Pump.
func (r *Replica) Receive(msgs []raft.Message) {
	for i := range msgs {
		if f, ok := msgs[i].Body.(raft.Forward); ok {
			r.batcher.forwards = append(r.batcher.forwards, msgs[i])
			r.batcher.count += len(f.Proposals)
			continue
		}
		r.receive(msgs[i])
	}
}

func (r *Replica) receive(m raft.Message) {
	r.reportBacklog()
	if err := r.core.Step(m); err != nil {
		r.env.Events([]raft.Event{MessageRejected{From: m.From, Reason: err}})
	}
}

// releaseProposals passes the waiting proposals to the core, unless they are held back for a larger batch.
func (r *Replica) releaseProposals() {
	b := &r.batcher
	overdue := b.ticked || b.count >= maxDelayedProposals
	b.ticked = false
	if b.count == 0 {
		return
	}
	if !overdue && r.delaysProposals(b.count) {
		return
	}

	for _, m := range b.forwards {
		r.receive(m)
	}
	r.propose(b.proposals)

	b.forwards = Reuse(b.forwards)
	b.proposals = Reuse(b.proposals)
	b.count = 0
}

// delaysProposals reports whether this member leads and should hold back the given number of waiting proposals: while
// the Writer is writing a batch, and while there are more uncommitted entries than waiting proposals.
func (r *Replica) delaysProposals(waiting int) bool {
	b := r.core.BasicStatus()
	return b.Role == raft.RoleLeader && (r.written < r.queued || uint64(b.Last-b.Commit) > uint64(waiting))
}

// maxReusedCapacity is the largest capacity, in elements, of a slice that Reuse keeps.
const maxReusedCapacity = 1 << 12

// Reuse empties a slice for the next iteration. It keeps the memory, unless a burst has made it large.
func Reuse[T any](s []T) []T {
	if cap(s) > maxReusedCapacity {
		return nil
	}
	clear(s)
	return s[:0]
}
