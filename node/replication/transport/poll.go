package transport

import (
	"context"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"raftsman.dev/node/raft"
)

// This file verifies reports. A report is a statement about this member, such as "you were removed" or "your state
// differs from ours" (see raft.Report). A single faulty peer must not be able to stop a member, so the member first
// polls the others: it dials every known address (from the membership or from discovery) and asks whether the report is
// true.

const (
	// pollTimeout is the time limit for a whole poll.
	pollTimeout = 5 * time.Second
	// joinPollTimeout replaces pollTimeout for a joining member, which cannot proceed without a result. Its poll is
	// also slower, because it has two stages: it asks one member, and then the members listed in the answer. Each
	// question takes two connections (see askAt), which with TLS adds up to 18 round trips.
	joinPollTimeout = 20 * time.Second
	// maxPolled is the maximum number of addresses that one poll dials.
	maxPolled = 64
)

// PollResult summarizes the other members' verdicts on a report.
type PollResult struct {
	// Supported is set if at least one member agrees with the report, and Denied if at least one member disagrees.
	Supported, Denied bool
	// DeniedBy lists the members that disagree.
	DeniedBy []raft.MemberID
	// Confirmed is set if a quorum agrees, not counting this member.
	Confirmed bool
	// Refuted is set if no member agrees, and the members that disagree form a quorum together with this member.
	Refuted bool

	alone bool // set if discovery has worked, and no other member of any cluster has answered
}

// Poll asks the members at all known addresses whether the report in q is true. own is this member's current
// membership. Poll also works after Isolate.
func (t *Transport) Poll(ctx context.Context, q raft.Question, own raft.Membership) PollResult {
	p := poll{t: t, cluster: t.cfg.Self().Cluster, question: q, own: own}
	return p.run(ctx)
}

// ConfirmAssignment reports whether a quorum of the cluster confirms that id was assigned to this member. An ID is
// assigned if `member add` ran before this member started (see raft.Assignment). This member has no cluster yet.
//
// If no member answers at a known address, ConfirmAssignment falls back to the addresses of the members that have
// dialed this member (see Callers). They are the last resort, because a dialer can report any address.
func (t *Transport) ConfirmAssignment(ctx context.Context, cluster raft.ClusterID, id raft.MemberID) bool {
	p := poll{t: t, cluster: cluster, question: raft.Question{Report: raft.ReportAssigned}, assigned: id}
	result := p.run(ctx)
	if result.alone {
		p.callers = t.Callers()
		result = p.run(ctx)
	}
	return result.Confirmed
}

// pollForDialer runs a poll for a report that a peer has made while connecting to this member. Anyone can connect, so
// only one such poll runs at a time. Otherwise dialers could exhaust the file descriptors.
//
// ok is false if no poll ran because another one is running. A real member dials again, and so gets another chance.
func (t *Transport) pollForDialer(cluster raft.ClusterID, q raft.Question) (result PollResult, ok bool) {
	if !t.polling.TryLock() {
		return PollResult{}, false
	}
	defer t.polling.Unlock()
	return (&poll{t: t, cluster: cluster, question: q}).run(t.ctx), true
}

// poll asks the members of a cluster one question. The sender of a report cannot influence who is asked, because the
// poll dials only known addresses, and addresses from the memberships that are returned there.
//
// For example, member 1 of three voters asks whether its state differs:
//
//	member 2   member 3   result
//	yes        yes        Confirmed
//	yes        unknown    only Supported, because member 1 does not count toward a quorum against itself
//	yes        no         Supported and Denied
//	no         unknown    Refuted, because members 1 and 2 form a quorum
type poll struct {
	t        *Transport
	cluster  raft.ClusterID
	question raft.Question
	own      raft.Membership

	// These two fields are used only by ConfirmAssignment: the ID to confirm, and the fallback addresses.
	assigned raft.MemberID
	callers  []string

	asked   map[string]bool // the addresses dialed so far
	replies chan reply
}

// reply is the result of asking one address:
//
//	at the address                                     from     Verdict
//	no answer, this member, or an unjoined member      0        unknown
//	a member of another cluster                        its ID   unknown
//	another member of this cluster                     its ID   its answer, or unknown if the request fails
type reply struct {
	from raft.MemberID
	raft.Answer
}

// run asks all known addresses and counts the replies. Once a quorum confirms the report, it cancels the outstanding
// requests. Every request sends exactly one reply, even if it fails or is canceled.
func (p *poll) run(ctx context.Context) (result PollResult) {
	timeout := pollTimeout
	if report := p.question.Report; report == raft.ReportAssigned || report == raft.ReportAdded {
		timeout = joinPollTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	p.asked = map[string]bool{}
	p.replies = make(chan reply, maxPolled)
	discoveryErr := p.askKnown(ctx)
	result.alone = discoveryErr == nil // until another member replies
	p.ask(ctx, p.callers...)

	// Verdicts are counted by member, because one member may answer at several addresses. This member counts as a vote
	// against the report.
	yes := map[raft.MemberID]bool{}
	no := map[raft.MemberID]bool{p.t.cfg.Self().Member: true}
	for received := 0; received < len(p.asked); received++ { // a reply may add addresses
		r := <-p.replies
		if r.from != 0 {
			result.alone = false
		}

		switch r.Verdict {
		case raft.VerdictNo:
			result.Denied = true
			result.DeniedBy = append(result.DeniedBy, r.from)
			no[r.from] = true
		case raft.VerdictYes:
			result.Supported = true
			yes[r.from] = true
			voters := p.chooseVotersAndAsk(ctx, r)
			if voters.IsQuorum(yes) {
				result.Confirmed = true
				cancel()
			}
		}
	}

	result.Refuted = !result.Supported && p.own.IsQuorum(no)
	return result
}

// chooseVotersAndAsk returns the membership in which a quorum must agree, given the yes in r. Normally that is this
// member's own membership, whose members have been asked already.
//
// However, a member that was added or removed, or whose store is outdated, does not reliably know the current
// membership. For those reports the membership in r counts, and its members are asked too.
func (p *poll) chooseVotersAndAsk(ctx context.Context, r reply) raft.Membership {
	mayBeOutdated := []raft.Report{
		raft.ReportAdded,
		raft.ReportAssigned,
		raft.ReportRemoved,
		raft.ReportStoreReplaceable,
	}
	if !slices.Contains(mayBeOutdated, p.question.Report) {
		return p.own
	}

	for _, x := range r.Membership.Members {
		p.ask(ctx, x.PeerAddress)
	}
	return r.Membership
}

// isOnlyVoter reports whether this member is a quorum by itself.
func isOnlyVoter(ctx context.Context, self raft.MemberID, h Handler) bool {
	own, err := h.Answer(ctx, self, raft.Question{}) // every answer holds the membership
	return err == nil && len(own.Membership.Members) > 0 && own.Membership.IsQuorum(map[raft.MemberID]bool{self: true})
}

// askKnown sends the question to all known addresses. It returns an error only if discovery fails.
func (p *poll) askKnown(ctx context.Context) error {
	for _, peer := range p.t.Peers() {
		// Use the peer's last working address, and its addresses in the membership. Ignore the third result, the
		// address that the peer has reported itself, because a dialer must not choose who is asked.
		last, hints, _ := p.t.addresses(peer.ID)
		p.ask(ctx, last)
		p.ask(ctx, hints...)
	}
	if p.t.cfg.Discover == nil {
		return nil
	}
	found, err := p.t.cfg.Discover(ctx)
	p.ask(ctx, found...)
	return err
}

// ask sends the question, in the background, to each address that has not been asked yet.
func (p *poll) ask(ctx context.Context, addresses ...string) {
	for _, address := range addresses {
		if address != "" && !p.asked[address] && len(p.asked) < maxPolled {
			p.asked[address] = true
			go func() { p.replies <- p.askAt(ctx, address) }()
		}
	}
}

// askAt finds out which member answers at address, and asks the question if that is another member of the cluster.
func (p *poll) askAt(ctx context.Context, address string) reply {
	// The first connection only learns who is there. The second one carries the question, and must specify the
	// receiver's member ID, which is not known for an address from discovery.
	c, peer, err := p.t.open(ctx, kindIdentity, address, 0)
	if err != nil {
		return reply{}
	}
	c.Close()

	if peer.Member == p.t.cfg.Self().Member || peer.Cluster == 0 {
		return reply{}
	}
	r := reply{from: peer.Member}
	if peer.Cluster != p.cluster {
		return r
	}

	c, peer, err = p.t.open(ctx, kindQuestion, address, peer.Member)
	if err != nil {
		// A peer that considers this member rolled back or a copy refuses the handshake, so the question cannot be
		// sent. handleRefusal returns the report that such a refusal amounts to, and also isolates this member. If that
		// is the report in question, the refusal is a yes.
		if p.t.handleRefusal(peer, err) == p.question.Report {
			r.Verdict = raft.VerdictYes
		}
		return r
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()

	// Without an answer the verdict is unknown.
	if _, err := c.Write(encodeQuestion(p.question)); err != nil {
		return r
	}
	r.Answer, _ = readAnswer(c)

	// The question only asks whether some ID was assigned to this member. Suppose that ID 7 was assigned and removed,
	// and the ID to confirm is 8. A lagging member says yes because of 7, which must count as a no.
	if p.assigned != 0 && r.Membership.AssignedTo(p.t.cfg.Self().Member) != p.assigned {
		r.Verdict = raft.VerdictNo
	}
	return r
}

// answerQuestion serves a connection of kindQuestion.
func answerQuestion(ctx context.Context, c net.Conn, from raft.MemberID, h Handler) error {
	if err := c.SetDeadline(time.Now().Add(helloTimeout)); err != nil {
		return err
	}
	q, err := readQuestion(c)
	if err != nil {
		return err
	}

	a, err := h.Answer(ctx, from, q)
	if err != nil {
		return err
	}
	_, err = c.Write(encodeAnswer(a))
	return err
}

func encodeQuestion(q raft.Question) []byte { return appendSum(encodeStruct(q)) }

func readQuestion(r io.Reader) (raft.Question, error) { return readStruct[raft.Question](r) }

func encodeAnswer(a raft.Answer) []byte {
	return appendSum(a.Membership.AppendTo([]byte{byte(a.Verdict)}))
}

// readAnswer reads an answer, which ends with the connection. On error it returns the zero Answer.
func readAnswer(r io.Reader) (raft.Answer, error) {
	b, err := readToEnd(r)
	if err != nil {
		return raft.Answer{}, err
	}
	if len(b) == 0 {
		return raft.Answer{}, fmt.Errorf("answer has no verdict: %w", ErrFrame)
	}

	verdict := raft.Verdict(b[0])
	membership, err := raft.DecodeMembership(b[1:])
	if err != nil {
		return raft.Answer{}, err
	}
	return raft.Answer{Verdict: verdict, Membership: membership}, nil
}
