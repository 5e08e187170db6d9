package transport

import (
	"errors"
	"fmt"
	"sync"

	"raftsman.dev/node/raft"
)

// ErrRolledBack: a peer has seen a newer state of this member than its volume holds.
var ErrRolledBack = errors.New("the volume of this member was rolled back to an older state")

// DiskState is what the disk of a member held when its incarnation began.
type DiskState struct {
	Incarnation raft.Incarnation // the previous one
	Term        raft.Term
	Last        raft.Index // last index of the log, damaged entries included
	// Gaps are pairs of earlier incarnations between which the disk had no other incarnation.
	Gaps [][2]raft.Incarnation
}

// DiskStateOf returns the DiskState of a disk. incarnation is the previous incarnation, found the content of the log at the start.
func DiskStateOf(incarnation raft.Incarnation, found raft.Restored) DiskState {
	return DiskState{
		Incarnation: incarnation,
		Term:        found.Hard.Term,
		Last:        found.Last().Index,
	}
}

// ReportedState is the durable state that a member has reported: the highest value of each field. Incarnation is the incarnation of
// the newest report.
type ReportedState struct {
	Incarnation  raft.Incarnation
	Term         raft.Term
	DurableIndex raft.Index // highest committed index that it acknowledged as durable
}

// PeerRecord is what one member has recorded about the starts of another. It is kept in memory only. A start is
// identified by its incarnation and a run ID, a random number drawn by the process: two starts with the same incarnation run on two
// copies of one volume.
type PeerRecord struct {
	Incarnation raft.Incarnation // the newest that has accepted a connection at a known address, 0 for none
	RunID       uint64
	Reported    ReportedState
}

// RecordRun records that the member takes part in the cluster with this incarnation and run ID.
func (r *PeerRecord) RecordRun(incarnation raft.Incarnation, runID uint64) {
	if incarnation > r.Incarnation {
		r.Incarnation, r.RunID = incarnation, runID
	}
}

// RecordMessage records the durable state that a message of the member reports. committed is an index that this member
// knew to be committed in term at, or before.
//
// Only state that cannot be revoked counts. Vote requests, their replies and successful append replies are sent after
// the term in them is durable. All other messages may be sent before that, and pre-votes carry terms that no member is
// in. An acknowledged entry may later be replaced by an entry of another leader, unless it was committed in a term up
// to the term of the reply: the leader of that term had the entry, and the reply says that both logs agree up to there.
// The commit index of a leader says nothing about its own disk, which may be the slowest one.
//
//	the member's reply   committed     recorded
//	term 3, match 9      7 in term 3   7: a later leader may still replace 8 and 9, and shorten the log
//	term 3, match 9      9 in term 4   no index: the leader of term 4 may have committed other entries there
//
// Invariant: a volume that was never rolled back holds all that is recorded. A false record stops a healthy member.
func (r *PeerRecord) RecordMessage(m *raft.Message, committed raft.Index, at raft.Term) {
	durable := raft.Index(0)
	switch b := m.Body.(type) {
	case raft.VoteRequest:
		if b.Pre {
			return
		}
	case raft.VoteReply:
		if b.Pre {
			return
		}
	case raft.AppendReply:
		if b.Rejected {
			return
		}
		if at <= m.Term {
			durable = min(b.Match, committed)
		}
	default:
		return
	}
	r.Reported.raise(ReportedState{Incarnation: m.FromIncarnation, Term: m.Term, DurableIndex: durable})
}

func (r *ReportedState) raise(to ReportedState) {
	r.Incarnation = max(r.Incarnation, to.Incarnation)
	r.Term = max(r.Term, to.Term)
	r.DurableIndex = max(r.DurableIndex, to.DurableIndex)
}

// Supersedes reports whether a later incarnation of the member has been seen, or another run ID in the same incarnation.
func (r PeerRecord) Supersedes(id Identity) bool {
	otherRun := r.Incarnation != 0 && r.Incarnation == id.Incarnation && r.RunID != id.RunID
	return r.Incarnation > id.Incarnation || otherRun
}

// CheckRollback returns an error that matches ErrRolledBack if a member runs on an older copy of its volume, else nil.
// id is its identity, and held is what its disk held when its incarnation began. For a member that ran as incarnations 10, 20 and 30:
//
//	the volume is                      held                 id        the peer has seen
//	up to date                         incarnation 30, term 5      incarnation 40   incarnation 30, term 5    accepted
//	from incarnation 20                       incarnation 20              incarnation 40   incarnation 30            an incarnation that the disk lacks
//	from incarnation 20, and started again    incarnation 40, gap 20-40   incarnation 50   incarnation 30            an incarnation within a gap
//	from early in incarnation 30              incarnation 30, term 4      incarnation 40   incarnation 30, term 5    a term that the disk lacks
//
// In the last row the incarnations agree, so only the reported state shows the rollback.
func (r PeerRecord) CheckRollback(id Identity, held DiskState) error {
	for _, gap := range held.Gaps {
		if gap[0] < r.Incarnation && r.Incarnation < gap[1] {
			return fmt.Errorf("%w: incarnation %d has been seen, and its disk records incarnation %d followed by incarnation %d",
				ErrRolledBack, r.Incarnation, gap[0], gap[1])
		}
	}
	switch {
	case r.Incarnation > held.Incarnation && r.Incarnation != id.Incarnation:
		return fmt.Errorf("%w: incarnation %d has been seen, and its disk records incarnation %d only",
			ErrRolledBack, r.Incarnation, held.Incarnation)
	case r.Supersedes(id):
		return fmt.Errorf("%w: another process with the same incarnation %d has been seen", ErrRolledBack, id.Incarnation)
	case r.Reported.Incarnation >= id.Incarnation:
		// The member has written more since held was taken, so a healthy member would fail the next two cases.
		return nil
	case r.Reported.Term > held.Term:
		return fmt.Errorf("%w: in incarnation %d it was in term %d, but at the start of incarnation %d its disk held only term %d",
			ErrRolledBack, r.Reported.Incarnation, r.Reported.Term, id.Incarnation, held.Term)
	case r.Reported.DurableIndex > held.Last:
		return fmt.Errorf(
			"%w: in incarnation %d it acknowledged committed entry %d, but at the start of incarnation %d its log ended at %d",
			ErrRolledBack, r.Reported.Incarnation, r.Reported.DurableIndex, id.Incarnation, held.Last)
	}
	return nil
}

// maxRecords limits for how many members a PeerRecord is kept. Those that are not peers are removed first.
const maxRecords = 1024

// records holds what this member has recorded about the others. It is safe for concurrent use.
type records struct {
	isPeer func(raft.MemberID) bool

	mu       sync.Mutex
	byMember map[raft.MemberID]PeerRecord
}

// of returns the record of another member.
func (r *records) of(id raft.MemberID) PeerRecord {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.byMember[id]
}

// update records that a member takes part in the cluster, and what its messages have reported. Its incarnation must have
// answered at a known address. A peer that sends messages has not been rejected by the last-seen message of this
// member. Nothing is recorded of an older copy that was rejected, so that the original volume can still be used.
func (r *records) update(from Identity, reported ReportedState) {
	r.mu.Lock()
	defer r.mu.Unlock()

	record, known := r.byMember[from.Member]
	if !known && len(r.byMember) >= maxRecords {
		for other := range r.byMember {
			if !r.isPeer(other) {
				delete(r.byMember, other)
				break
			}
		}
	}

	record.RecordRun(from.Incarnation, from.RunID)
	record.Reported.raise(reported)
	r.byMember[from.Member] = record
}
