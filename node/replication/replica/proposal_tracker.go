package replica

import (
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"

	"raftsman.dev/node/outcome"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/kv"
)

// Proposal is one command of this member's clients from its registration to its outcome.
//
// When a leader fails, this member cannot know whether the command has reached the log, and sends it again. So the log
// may hold it twice. Every copy has the same ID (member, incarnation, sequence number), and the store applies only the first
// copy. These are the sessions of thesis §6.3, with one incarnation of a member as the client.
type Proposal struct {
	seq       uint64
	encoded   raft.Proposal
	done      chan Outcome
	abandoned atomic.Bool
	// Guarded by the lock of proposalTracker:
	attempts     int    // attempts whose result is unknown
	deadlineTick uint64 // tick at which it times out
	retryTick    uint64 // tick at which it is proposed again; 0 before its first attempt, inFlight during an attempt
	busy         bool   // the last attempt was refused as busy
}

// A proposal is sent again only if it was refused or may be lost: the leader has changed, or the connection to it was
// replaced. That it takes long is no reason. On a link that is saturated for two seconds, every waiting proposal would
// be sent twice, the copies would saturate the link for longer, and no write would succeed until the load ends.

// inFlight is the retryTick of a proposal that waits for the result of an attempt.
const inFlight = math.MaxUint64

// maxRefusalDoublings bounds how often the pause after a leader's refusal doubles, which gives 1, 2, 4 and then always
// 8 ticks.
const maxRefusalDoublings = 3

// Done delivers the outcome, once.
func (p *Proposal) Done() <-chan Outcome { return p.done }

// Abandon reports that the client no longer waits for the answer, so that the store need not build it.
func (p *Proposal) Abandon() { p.abandoned.Store(true) }

// proposalTracker holds the proposals that have no outcome yet. It is shared by the owner, the applier and the
// goroutines of clients. There is no IO under its lock.
type proposalTracker struct {
	mu struct {
		sync.Mutex
		pending map[uint64]*Proposal
		next    uint64 // the next sequence number
		low     uint64 // the lowest sequence number without an outcome; equal to next if there is none
		bytes   int
		stopped bool
	}
	origin      raft.MemberID
	incarnation raft.Incarnation
	maxCount    int
	maxBytes    int
}

func newProposalTracker(origin raft.MemberID, incarnation raft.Incarnation, maxCount, maxBytes int) *proposalTracker {
	t := &proposalTracker{origin: origin, incarnation: incarnation, maxCount: maxCount, maxBytes: maxBytes}
	t.mu.pending = map[uint64]*Proposal{}
	t.mu.next, t.mu.low = 1, 1
	return t
}

// register assigns an ID to the command and encodes it. A sequence number is always less than maxCount above the lowest
// number without an outcome, so the replicated window of command IDs stays bounded. kind has the flags of the proposal.
// A preferred proposal is exempt from maxBytes.
func (t *proposalTracker) register(
	cmd command.Command,
	kind raft.Proposal,
	preferred bool,
	deadline uint64,
) (*Proposal, error) {
	if err := cmd.Check(); err != nil {
		return nil, err
	}
	cmd.Compress()

	t.mu.Lock()
	defer t.mu.Unlock()

	switch {
	case t.mu.stopped:
		return nil, outcome.ErrStopped
	case t.mu.next-t.mu.low >= uint64(t.maxCount) || (t.mu.bytes >= t.maxBytes && !preferred):
		return nil, fmt.Errorf("%d proposals of %d bytes are waiting on this member: %w",
			len(t.mu.pending), t.mu.bytes, outcome.ErrBusy)
	}

	p := &Proposal{seq: t.mu.next, encoded: kind, done: make(chan Outcome, 1), deadlineTick: deadline}
	cmd.ID = command.ID{Origin: uint64(t.origin), Incarnation: uint64(t.incarnation), Seq: p.seq}
	cmd.Floor = t.mu.low // the store may forget the IDs below it, and rejects late copies of them
	p.encoded.Ref = p.seq
	p.encoded.Payload = cmd.AppendTo(nil)
	t.mu.next++
	t.mu.pending[p.seq] = p
	t.mu.bytes += len(p.encoded.Payload)
	return p, nil
}

// isOwn reports whether id belongs to a command of this member in this incarnation. Safe for concurrent use.
func (t *proposalTracker) isOwn(id command.ID) bool {
	return id.Origin == uint64(t.origin) && id.Incarnation == uint64(t.incarnation)
}

// markUnneededAnswers marks the entries for which no client waits on this member. Every member applies every command,
// but only the member that proposed it needs the response.
func (t *proposalTracker) markUnneededAnswers(entries []kv.Entry) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range entries {
		e := &entries[i]
		var p *Proposal
		if id := command.IDOf(e.Command); t.isOwn(id) {
			p = t.mu.pending[id.Seq]
		}

		e.NoAnswer = p == nil || p.abandoned.Load()
	}
}

// applied delivers results of this incarnation's commands to their proposals.
func (t *proposalTracker) applied(id command.ID, result kv.Result) {
	if !t.isOwn(id) {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if p := t.mu.pending[id.Seq]; p != nil && !result.Duplicate {
		t.finishLocked(p, Outcome{Result: result})
	}
}

func (t *proposalTracker) finishLocked(p *Proposal, o Outcome) {
	delete(t.mu.pending, p.seq)
	t.mu.bytes -= len(p.encoded.Payload)
	for t.mu.low < t.mu.next && t.mu.pending[t.mu.low] == nil {
		t.mu.low++
	}
	p.done <- o
}

// recordAttempt records one more attempt for each proposal, and returns the proposals that are to be sent. It skips
// those that have an outcome, since their clients may have got an error which means that the command has no effect.
func (t *proposalTracker) recordAttempt(ps []*Proposal) []*Proposal {
	t.mu.Lock()
	defer t.mu.Unlock()

	waiting := make([]*Proposal, 0, len(ps))
	for _, p := range ps {
		if t.mu.pending[p.seq] == nil {
			continue
		}
		p.attempts++
		p.retryTick = inFlight
		waiting = append(waiting, p)
	}

	return waiting
}

// refusedByLeader makes a proposal that another member has refused wait, longer after each refusal. The refusal is
// about one copy of the proposal. Another copy may have been accepted, so the outcome stays unknown. If the reason is a
// lack of space and no other copy was sent, the proposal fails at once, and the client decides about a retry.
//
// That is why attempts does not decrease here. The network may duplicate a Forward: the leader appends the first copy,
// loses its role, and refuses the second copy. The next leader can still commit the command.
func (t *proposalTracker) refusedByLeader(seq uint64, reason raft.Refusal, now uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.mu.pending[seq]
	switch {
	case p == nil:
	case reason == raft.RefusedNoSpace && p.attempts == 1:
		t.finishLocked(p, Outcome{Err: errors.Join(outcome.ErrNoSpace, outcome.ErrUnknown)})
	default:
		p.retryTick = now + 1<<min(max(p.attempts-1, 0), maxRefusalDoublings)
	}
}

// refused ends one attempt that this member's own core has refused, and which therefore cannot be applied. Unless
// space is lacking, the proposal waits for the next tick: the writes that keep the leader busy may be another user's.
func (t *proposalTracker) refused(seq uint64, reason raft.Refusal, now uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()

	p := t.mu.pending[seq]
	if p == nil || p.attempts == 0 {
		return
	}

	p.attempts--
	if p.attempts == 0 && reason == raft.RefusedNoSpace {
		t.finishLocked(p, Outcome{Err: outcome.ErrNoSpace})
		return
	}

	p.busy = reason == raft.RefusedBusy
	p.retryTick = now + 1
}

// due fails the proposals that are past their deadline. It returns, in order, those that are to be proposed again now.
// If all is set, because the leader or the connection to it has changed, these are all that were proposed before.
//
// ErrBusy and ErrNoLeader promise that the command has no effect, so they require that this member's own core has
// refused every attempt. Any other attempt may still be committed after the deadline, and a client that repeated the
// write would apply it twice. It gets ErrUnknown.
func (t *proposalTracker) due(now uint64, all bool) []*Proposal {
	t.mu.Lock()
	defer t.mu.Unlock()

	var again []*Proposal
	for seq := t.mu.low; seq < t.mu.next && len(t.mu.pending) > 0; seq++ {
		p := t.mu.pending[seq]
		switch {
		case p == nil:
		case now >= p.deadlineTick && p.attempts == 0 && p.busy:
			t.finishLocked(p, Outcome{Err: outcome.ErrBusy})
		case now >= p.deadlineTick && p.attempts == 0:
			t.finishLocked(p, Outcome{Err: outcome.ErrNoLeader})
		case now >= p.deadlineTick:
			t.finishLocked(p, Outcome{Err: outcome.ErrUnknown})
		case p.retryTick != 0 && (all || now >= p.retryTick):
			again = append(again, p)
		}
	}

	return again
}

// count returns the number of proposals that have no outcome yet.
func (t *proposalTracker) count() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.mu.pending)
}

// stop answers everything that still waits with ErrStopped.
func (t *proposalTracker) stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mu.stopped = true
	for seq := t.mu.low; seq < t.mu.next; seq++ {
		if p := t.mu.pending[seq]; p != nil {
			t.finishLocked(p, Outcome{Err: outcome.ErrStopped})
		}
	}
}
