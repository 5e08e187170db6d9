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

const (
	// pollTimeout bounds a whole poll.
	pollTimeout = 5 * time.Second
	// joinPollTimeout replaces it while a member joins, which it cannot do without a result. Such a poll opens two
	// connections to one member, and then two to the members that it names. With TLS, that takes up to 18 round trips.
	joinPollTimeout = 20 * time.Second
	// maxPolled bounds the addresses of one poll.
	maxPolled = 64
)

// PollResult is what the other members say about a report.
type PollResult struct {
	// Supported: at least one member says that the report is true. Denied: at least one says that it is false.
	Supported, Denied bool
	// DeniedBy are the members that say that it is false.
	DeniedBy []raft.MemberID
	// Confirmed: a quorum says that it is true. This member does not count.
	Confirmed bool
	// Refuted: no member supports it, and those that deny it are a quorum together with this member.
	Refuted bool

	alone bool // discovery works, and no other member of any cluster answers at a known address
}

// Poll asks the members at all known addresses whether a report is true. own is the membership in force on this member.
// Poll also works after Isolate.
func (t *Transport) Poll(ctx context.Context, q raft.Question, own raft.Membership) PollResult {
	p := poll{t: t, cluster: t.cfg.Self().Cluster, question: q, own: own}
	return p.run(ctx)
}

// ConfirmAssignment reports whether a quorum of a cluster confirms that this member, which has no cluster yet, may take an
// ID (see raft.Assignment). If it knows no address of any member, it begins with the members that have dialed it.
func (t *Transport) ConfirmAssignment(ctx context.Context, cluster raft.ClusterID, id raft.MemberID) bool {
	p := poll{t: t, cluster: cluster, question: raft.Question{Report: raft.ReportAssigned}, assigned: id}
	result := p.run(ctx)
	if result.alone {
		p.callers = t.Callers()
		result = p.run(ctx)
	}
	return result.Confirmed
}

// pollForDialer polls because of a report on an accepted connection. Only one such poll runs at a time, so that dialers
// cannot use up the file descriptors. ok is false if another one runs: a real member dials again.
func (t *Transport) pollForDialer(cluster raft.ClusterID, q raft.Question) (result PollResult, ok bool) {
	if !t.polling.TryLock() {
		return PollResult{}, false
	}
	defer t.polling.Unlock()
	return (&poll{t: t, cluster: cluster, question: q}).run(t.ctx), true
}

// poll is one question to the members of a cluster. The sender of a report cannot choose who is asked: the poll dials
// only known addresses, and the addresses in the memberships that the members there return.
//
// Member 1 of three voters asks whether its state differs:
//
//	2 says   3 says
//	yes      yes       Confirmed
//	yes      unknown   only Supported: member 1 is the suspect, so it is no part of a confirming quorum
//	yes      no        Supported and Denied
//	no       unknown   Refuted: members 1 and 2 are a quorum
type poll struct {
	t        *Transport
	cluster  raft.ClusterID
	question raft.Question
	own      raft.Membership

	// These are only for ConfirmAssignment.
	assigned raft.MemberID
	callers  []string

	asked   map[string]bool // addresses
	replies chan reply
}

// reply is the result at one address. from is 0 if no other member of any cluster answers there.
type reply struct {
	from raft.MemberID
	raft.Answer
}

// run asks all known addresses, and counts the replies until all have arrived. A quorum cancels the open requests.
func (p *poll) run(ctx context.Context) (result PollResult) {
	timeout := pollTimeout
	if report := p.question.Report; report == raft.ReportAssigned || report == raft.ReportAdded {
		timeout = joinPollTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	p.asked = map[string]bool{}
	p.replies = make(chan reply, maxPolled)
	result.alone = p.askKnown(ctx) == nil
	p.ask(ctx, p.callers...)

	// Verdicts are counted by member, because one member may answer at several addresses.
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
			voters := p.askVoters(ctx, r)
			if voters.IsQuorum(yes) {
				result.Confirmed = true
				cancel()
			}
		}
	}

	result.Refuted = !result.Supported && p.own.IsQuorum(no)
	return result
}

// askVoters returns the membership of which a quorum must agree with a reply. A member that was added or removed, or
// whose store is outdated, may not have the current membership. It uses the one in the reply, and asks those members,
// too.
func (p *poll) askVoters(ctx context.Context, r reply) raft.Membership {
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

// askKnown asks at all known addresses. It returns the error of the discovery.
func (p *poll) askKnown(ctx context.Context) error {
	for _, peer := range p.t.Peers() {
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

// ask asks at each new address in the background.
func (p *poll) ask(ctx context.Context, addresses ...string) {
	for _, address := range addresses {
		if address != "" && !p.asked[address] && len(p.asked) < maxPolled {
			p.asked[address] = true
			go func() { p.replies <- p.askAt(ctx, address) }()
		}
	}
}

// askAt finds out which member answers at an address, and asks it if it is another member of the cluster.
func (p *poll) askAt(ctx context.Context, address string) reply {
	// A question needs the ID of its receiver, and an address from discovery comes without an ID.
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
		// A rolled-back or copied member never gets to ask. The failure of its handshake is the answer.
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

	// This directory may have assigned another member, which was removed since. A member that lags still confirms that.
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

// readAnswer reads to the end of the connection. With an error it returns the zero Answer.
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
