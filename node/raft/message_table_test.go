package raft

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// This file specifies how a member reacts to every kind of input in every role. For each cell of the two tables at the
// end, the test creates a member in that role, passes it one input, describes the effects in words, and compares that
// description with the cell. The member is always member 1 of three voters, in term 5, and every message comes from
// member 2. The less obvious effects are:
//
//	enters the term     the member's term has increased
//	follows             member 2 has become its leader
//	votes for it        it has voted for member 2
//	answers yes, no     it has sent a VoteReply that grants or denies the vote
//	acks, rejects       it has sent an AppendReply
//	answers             it has sent a HeartbeatReply, a ReadReply or a ForwardRefused
//	accepts             it has started a membership change or a leadership transfer
//	refuses to clients  it has rejected a local request, often the read that harnessInRole leaves pending
//	updates its state   only internal state has changed
//	ignored             nothing has changed
//	malformed           Step has returned an error, because the protocol forbids the message

// tableRow is one row of the behaviour table. It describes how a member reacts to one input, in each of the four roles.
type tableRow struct {
	// kind is a message type with an optional variant, such as "VoteRequest pre", or the name of a Core method.
	kind string
	term string // the message's term relative to the member's: lower, same or higher; empty for a method call
	// effects lists the expected effects, as described by observe, indexed by Role.
	effects [4]string
}

// TestEveryKindInEveryRole checks the core against every cell of peerTable and inputTable.
func TestEveryKindInEveryRole(t *testing.T) {
	for _, c := range append(peerTable(), inputTable()...) {
		for role, want := range c.effects {
			got := observe(t, Role(role), c)
			if got != want {
				t.Errorf("%s (term: %s) in role %v: effects = %q, want %q", c.kind, c.term, Role(role), got, want)
			}
		}
	}
}

// TestEveryKindHasARow fails if a message type or an input method of Core is missing from the tables.
func TestEveryKindHasARow(t *testing.T) {
	// peer and own are the message types and the methods that have a row. rows holds "kind/term" for each message row.
	peer, own := map[string]bool{}, map[string]bool{}
	rows := map[string]bool{}
	for _, c := range peerTable() {
		peer[baseKind(c.kind)] = true
		rows[c.kind+"/"+c.term] = true
	}

	for _, c := range inputTable() {
		own[c.kind] = true
	}

	for name := range rows {
		kind, _, _ := strings.Cut(name, "/")
		for _, term := range []string{"lower", "same", "higher"} {
			if !rows[kind+"/"+term] {
				t.Errorf("%s has no row for the %s term", kind, term)
			}
		}
	}

	if declared := declaredKinds(t); !maps.Equal(peer, declared) {
		t.Errorf("peerTable covers %v, want all message types in message.go: %v", peer, declared)
	}
	if declared := declaredInputs(); !maps.Equal(own, declared) {
		t.Errorf("inputTable covers %v, want all input methods of Core: %v", own, declared)
	}
}

// TestMessagesWithoutASenderAreMalformed checks that, in every role, a message without a sender is rejected and changes
// nothing.
func TestMessagesWithoutASenderAreMalformed(t *testing.T) {
	for role := range Role(4) {
		for _, c := range peerTable() {
			h := harnessInRole(t, role)
			b := sampleBody(h, c.kind, h.hard.Term)
			before := fingerprint(h)
			err := h.Step(Message{To: 1, FromIncarnation: 1, Term: h.hard.Term, Body: b})
			h.run()
			if !errors.Is(err, ErrMalformed) {
				t.Errorf("%s without a sender, role %v: error = %v, want ErrMalformed", c.kind, role, err)
			}
			if got := fingerprint(h); got != before {
				t.Errorf("%s without a sender, role %v: state = %s, want it unchanged: %s", c.kind, role, got, before)
			}
		}
	}
}

// baseKind strips the variant from a row's kind. For example, it turns "VoteRequest pre" into "VoteRequest".
func baseKind(kind string) string {
	name, _, _ := strings.Cut(kind, " ")
	return name
}

// declaredKinds returns the names of all message types, which are the types in message.go that have a body method.
func declaredKinds(t *testing.T) map[string]bool {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), "message.go", nil, 0)
	if err != nil {
		t.Fatal(err)
	}

	kinds := map[string]bool{}
	for _, decl := range file.Decls {
		if f, ok := decl.(*ast.FuncDecl); ok && f.Name.Name == "body" && f.Recv != nil {
			kinds[f.Recv.List[0].Type.(*ast.Ident).Name] = true
		}
	}

	if len(kinds) < 15 {
		t.Fatalf("found only %v in message.go: this test is out of date", kinds)
	}
	return kinds
}

// declaredInputs returns the names of Core's input methods, other than Tick and Step. These are all exported methods
// except the ones listed here.
func declaredInputs() map[string]bool {
	inputs := map[string]bool{}
	for method := range reflect.TypeFor[*Core]().Methods() {
		inputs[method.Name] = !slices.Contains([]string{
			"Tick", "Step", "Take", "BasicStatus", "Replicated", "Status", "Membership", "LogStartAt", "Answer",
			"CompactedByLeader",
		}, method.Name)
	}
	maps.DeleteFunc(inputs, func(_ string, isInput bool) bool { return !isInput })
	return inputs
}

// harnessInRole returns member 1 of three voters in the given role, in term 5, with a log up to index 3 (term 4). A
// follower follows member 2. A leader has also committed its no-op and appended one uncommitted command. A follower and
// a leader have a pending read with the request ID 70.
func harnessInRole(t *testing.T, role Role) *harness {
	h := newHarness(t, 1, voters(3), 4, 4)
	switch role {
	case RoleFollower:
		h.makeFollower(2, 5)
		h.input(func(core *Core) { core.Read(70) }) // forwarded to the leader
	case RolePreCandidate:
		h.makeFollower(2, 5)
		h.fireElectionTimer()
	case RoleCandidate:
		h.campaign()
	case RoleLeader:
		h.winElection()
		h.ack(2, 3)
		h.propose("not committed")
		h.input(func(core *Core) { core.Read(70) })
	}

	h.wantRole(role, 5)
	h.takeSent()
	h.refused = nil
	h.accepted = nil
	h.events = nil
	h.reads = nil
	return h
}

// sampleBody returns a sample message of the given kind, with contents that the member is likely to accept. The request
// IDs are arbitrary, except that the ReadReply answers the pending read 70.
func sampleBody(h *harness, kind string, term Term) Body {
	last := h.log.last
	switch baseKind(kind) {
	case "VoteRequest":
		return VoteRequest{
			Pre:      strings.HasSuffix(kind, " pre"),
			Transfer: strings.HasSuffix(kind, " transfer"),
			Campaign: 9,
			Last:     last,
		}
	case "VoteReply":
		return VoteReply{
			Pre:      strings.HasSuffix(kind, " pre"),
			Granted:  !strings.HasSuffix(kind, " refused"),
			Campaign: h.Core.campaign,
		}
	case "Append":
		last = h.log.findConflictByTerm(last.Index, term) // a leader has no entries of later terms
		return Append{Prev: last, Commit: last.Index, Entries: commands(last.Index, last.Term)}
	case "AppendReply":
		return AppendReply{Match: last.Index, Rejected: strings.HasSuffix(kind, " rejected"), Hint: Position{1, 1}}
	case "Heartbeat":
		return Heartbeat{NoReply: strings.HasSuffix(kind, " no-reply")}
	}

	for _, b := range []Body{
		HeartbeatReply{Read: 1}, TimeoutNow{}, Forward{Proposals: []Proposal{{Ref: 71, Payload: []byte("f")}}},
		ForwardRefused{Refs: []uint64{72}, Reason: RefusedBusy},
		ReadRequest{Ref: 73}, ReadReply{Ref: 70, Index: last.Index}, NotMember{Config: last.Index},
		RepairRequest{From: 1, To: 2}, RepairReply{First: 9, Entries: commands(1, 4)}, SnapshotRequest{Min: 1},
	} {
		if fmt.Sprintf("raft.%s", kind) == fmt.Sprintf("%T", b) {
			return b
		}
	}

	h.t.Fatalf("no sample of %s: add one", kind)
	return nil
}

// passInput calls the Core method named by kind, with arguments that the member is likely to accept.
func passInput(h *harness, kind string) {
	h.t.Helper()
	switch kind {
	case "Propose":
		h.Propose([]Proposal{{Ref: 74, Payload: []byte("p")}})
	case "Read":
		h.Read(75)
	case "ChangeMembership":
		h.ChangeMembership(76, Change{Remove: []MemberID{3}})
	case "Transfer":
		h.Transfer(77, 2)
	case "Persisted":
		h.Persisted(h.seq)
	case "Applied":
		h.Core.Applied(h.Core.applied, nil, false)
	case "Fetched":
		h.Fetched(Fetch{To: 2}, Span{})
	case "SnapshotReceived":
		h.SnapshotReceived(2, LogStart{Position: Position{9, 4}, Config: 1, Membership: voters(3)})
	case "SnapshotSent":
		h.SnapshotSent(2, Position{}, true)
	case "Compacted":
		h.Compacted(LogStart{Position: Position{1, 1}, Config: 1, Membership: voters(3)})
	case "RecordIncarnation":
		h.RecordIncarnation(2, 2)
	case "ClearDivergence":
		h.ClearDivergence()
	case "Unreachable":
		h.Unreachable(2)
	case "PeerStopped":
		h.PeerStopped(2)
	case "ReportDelay":
		h.ReportDelay(1)
	case "ReportQuota":
		h.ReportQuota(true)
	case "ReportSpace":
		h.ReportSpace(Space{Low: true})
	case "Backlogged":
		h.Backlogged(true)
	default:
		h.t.Fatalf("no sample of %s: add one", kind)
	}
}

// fingerprint formats the parts of a member's state that an input can change, so that they can be compared.
func fingerprint(h *harness) string {
	return fmt.Sprintf("%+v %+v %v %+v %v %v %v %v %v %v %v",
		h.Status(), h.space, h.quotaReached, h.hard, h.log.start.Position, h.remoteReads,
		h.rounds, h.newReads, h.incarnations, h.backlogged, h.placement)
}

// observe passes the row's input to a member in the given role, and describes the effects in the wording of the tables.
func observe(t *testing.T, role Role, c tableRow) string {
	h := harnessInRole(t, role)
	h.holdWrites = true // hold back disk writes, so that only the input itself has effects
	term := h.hard.Term
	switch c.term {
	case "lower":
		term--
	case "higher":
		term++
	}

	// Give the leader a pending write, so that Persisted has something to report.
	if c.kind == "Persisted" && role == RoleLeader {
		h.propose("not durable")
		h.takeSent()
	}

	before := fingerprint(h)
	roleBefore := h.role
	leader := h.leader
	hard := h.hard
	last := h.log.last
	commit := h.commit
	if c.term == "" {
		passInput(h, c.kind)
	} else if err := h.Step(Message{
		From:            2,
		To:              1,
		FromIncarnation: 1,
		Term:            term,
		Body:            sampleBody(h, c.kind, term),
	}); err != nil {
		return "malformed"
	}

	h.run()
	h.flush()
	var effects []string

	record := func(when bool, what string) {
		if when {
			effects = append(effects, what)
		}
	}

	record(h.hard.Term != hard.Term, "enters the term")
	record(h.role != roleBefore, fmt.Sprintf("becomes %v", h.role))
	record(h.leader == 2 && leader != 2, "follows")
	record(h.leader == 0 && leader == 2 && h.role == roleBefore, "forgets the leader")
	record(h.hard.Vote == 2, "votes for it")
	record(h.log.last.Index > last.Index, "log grows")
	record(h.commit > commit, "commits")
	effects = append(effects, describeSent(h)...)
	record(len(h.reads) > 0, "grants reads")
	record(len(h.accepted) > 0, "accepts")
	record(len(h.refused) > 0, "refuses to clients")
	record(h.removed, "learns that it was removed")
	record(len(h.streams) > 0, "streams a snapshot")
	if len(effects) == 0 {
		record(fingerprint(h) == before, "ignored")
		record(fingerprint(h) != before, "updates its state")
	}

	return strings.Join(effects, ", ")
}

// describeSent describes the sent messages. Replies are described by their outcome, and other messages by their type.
func describeSent(h *harness) []string {
	var kinds []string
	for _, m := range h.sent {
		what := "sends " + kind(m.Body)
		switch b := m.Body.(type) {
		case VoteReply:
			what = "answers no"
			if b.Granted {
				what = "answers yes"
			}
		case AppendReply:
			what = "acks"
			if b.Rejected {
				what = "rejects"
			}
		case HeartbeatReply, ReadReply, ForwardRefused:
			what = "answers"
		}
		if !slices.Contains(kinds, what) {
			kinds = append(kinds, what)
		}
	}
	return kinds
}

// inAllRoles returns the same expectation for all four roles.
func inAllRoles(what string) [4]string { return [4]string{what, what, what, what} }

// peerTable lists the expected effects of each message. The columns are follower, pre-candidate, candidate and leader.
func peerTable() []tableRow {
	return []tableRow{
		// A follower and a leader ignore campaigns for a higher term, unless they are part of a leadership transfer.
		{"VoteRequest", "lower", inAllRoles("answers no")},
		// The follower has a leader, and the candidate and the leader have voted for themselves. Only the pre-candidate
		// still has a vote to give in term 5.
		{"VoteRequest", "same", [4]string{"answers no", "votes for it, answers yes", "answers no", "answers no"}},
		{"VoteRequest", "higher", [4]string{
			"ignored",
			"enters the term, becomes follower, votes for it, answers yes",
			"enters the term, becomes follower, votes for it, answers yes",
			"ignored",
		}},
		{"VoteRequest pre", "lower", inAllRoles("answers no")},
		{"VoteRequest pre", "same", inAllRoles("answers no")},
		{"VoteRequest pre", "higher", [4]string{"ignored", "becomes follower, answers yes", "answers yes", "ignored"}},
		{"VoteRequest transfer", "lower", inAllRoles("answers no")},
		{
			"VoteRequest transfer",
			"same",
			[4]string{"answers no", "votes for it, answers yes", "answers no", "answers no"},
		},
		{"VoteRequest transfer", "higher", [4]string{
			"enters the term, forgets the leader, votes for it, answers yes, refuses to clients",
			"enters the term, becomes follower, votes for it, answers yes",
			"enters the term, becomes follower, votes for it, answers yes",
			"enters the term, becomes follower, votes for it, answers yes, refuses to clients",
		}},
		// Only a reply to the current campaign counts. A higher term is adopted, except from a granted pre-vote.
		{"VoteReply", "lower", inAllRoles("ignored")},
		{"VoteReply", "same", [4]string{"ignored", "ignored", "becomes leader, log grows, sends Append", "ignored"}},
		{"VoteReply", "higher", [4]string{
			"enters the term, forgets the leader, refuses to clients",
			"enters the term, becomes follower",
			"enters the term, becomes follower",
			"enters the term, becomes follower, refuses to clients",
		}},
		{"VoteReply refused", "lower", inAllRoles("ignored")},
		{"VoteReply refused", "same", inAllRoles("ignored")},
		{"VoteReply refused", "higher", [4]string{
			"enters the term, forgets the leader, refuses to clients",
			"enters the term, becomes follower",
			"enters the term, becomes follower",
			"enters the term, becomes follower, refuses to clients",
		}},
		{"VoteReply pre", "lower", inAllRoles("ignored")},
		{"VoteReply pre", "same", inAllRoles("ignored")},
		// A pre-vote is granted for the next term, so this reply completes the pre-candidate's quorum.
		{
			"VoteReply pre",
			"higher",
			[4]string{"ignored", "enters the term, becomes candidate, sends VoteRequest", "ignored", "ignored"},
		},
		// Appends and heartbeats from a lower term get a reply, so that their sender steps down. In the leader's own
		// term they are malformed, because a term has only one leader.
		{"Append", "lower", inAllRoles("rejects")},
		{"Append", "same", [4]string{
			"log grows, commits, acks",
			"becomes follower, follows, log grows, commits, acks",
			"becomes follower, follows, log grows, commits, acks",
			"malformed",
		}},
		{"Append", "higher", [4]string{
			"enters the term, log grows, commits, acks",
			"enters the term, becomes follower, follows, log grows, commits, acks",
			"enters the term, becomes follower, follows, log grows, commits, acks",
			"enters the term, becomes follower, follows, log grows, commits, acks, refuses to clients",
		}},
		{"AppendReply", "lower", inAllRoles("ignored")},
		{"AppendReply", "same", [4]string{"ignored", "ignored", "ignored", "commits, sends Heartbeat"}},
		{"AppendReply", "higher", [4]string{
			"enters the term, forgets the leader, refuses to clients",
			"enters the term, becomes follower",
			"enters the term, becomes follower",
			"enters the term, becomes follower, refuses to clients",
		}},
		{"AppendReply rejected", "lower", inAllRoles("ignored")},
		{"AppendReply rejected", "same", [4]string{"ignored", "ignored", "ignored", "sends Append"}},
		{"AppendReply rejected", "higher", [4]string{
			"enters the term, forgets the leader, refuses to clients",
			"enters the term, becomes follower",
			"enters the term, becomes follower",
			"enters the term, becomes follower, refuses to clients",
		}},
		{"Heartbeat", "lower", inAllRoles("answers")},
		{
			"Heartbeat",
			"same",
			[4]string{
				"answers", "becomes follower, follows, answers", "becomes follower, follows, answers", "malformed",
			},
		},
		{"Heartbeat", "higher", [4]string{
			"enters the term, answers",
			"enters the term, becomes follower, follows, answers",
			"enters the term, becomes follower, follows, answers",
			"enters the term, becomes follower, follows, answers, refuses to clients",
		}},
		{"Heartbeat no-reply", "lower", inAllRoles("answers")},
		{
			"Heartbeat no-reply",
			"same",
			[4]string{"ignored", "becomes follower, follows", "becomes follower, follows", "malformed"},
		},
		{"Heartbeat no-reply", "higher", [4]string{
			"enters the term",
			"enters the term, becomes follower, follows",
			"enters the term, becomes follower, follows",
			"enters the term, becomes follower, follows, refuses to clients",
		}},
		{"HeartbeatReply", "lower", inAllRoles("ignored")},
		{"HeartbeatReply", "same", [4]string{"ignored", "ignored", "ignored", "grants reads"}},
		{"HeartbeatReply", "higher", [4]string{
			"enters the term, forgets the leader, refuses to clients",
			"enters the term, becomes follower",
			"enters the term, becomes follower",
			"enters the term, becomes follower, refuses to clients",
		}},
		{"TimeoutNow", "lower", inAllRoles("ignored")},
		{"TimeoutNow", "same", [4]string{
			"enters the term, becomes candidate, sends VoteRequest, refuses to clients",
			"enters the term, becomes candidate, sends VoteRequest",
			"ignored",
			"ignored",
		}},
		{"TimeoutNow", "higher", [4]string{
			"enters the term, becomes candidate, sends VoteRequest, refuses to clients",
			"enters the term, becomes candidate, sends VoteRequest",
			"enters the term, sends VoteRequest",
			"enters the term, becomes candidate, sends VoteRequest, refuses to clients",
		}},
		// Client requests and their replies never change the term. Only a leader accepts requests, and only if the
		// sender is not in a higher term.
		{"Forward", "lower", [4]string{"answers", "answers", "answers", "log grows, sends Append"}},
		{"Forward", "same", [4]string{"answers", "answers", "answers", "log grows, sends Append"}},
		{"Forward", "higher", inAllRoles("answers")},
		{"ForwardRefused", "lower", inAllRoles("refuses to clients")},
		{"ForwardRefused", "same", inAllRoles("refuses to clients")},
		{"ForwardRefused", "higher", inAllRoles("refuses to clients")},
		{"ReadRequest", "lower", [4]string{"answers", "answers", "answers", "sends Heartbeat"}},
		{"ReadRequest", "same", inAllRoles("answers")},
		{"ReadRequest", "higher", inAllRoles("answers")},
		{"ReadReply", "lower", [4]string{"grants reads", "ignored", "ignored", "ignored"}},
		{"ReadReply", "same", [4]string{"grants reads", "ignored", "ignored", "ignored"}},
		{"ReadReply", "higher", [4]string{"grants reads", "ignored", "ignored", "ignored"}},
		// Repairs work in any role and term. The sample RepairReply is ignored because the member has lost no entry.
		{"RepairRequest", "lower", inAllRoles("sends RepairReply")},
		{"RepairRequest", "same", inAllRoles("sends RepairReply")},
		{"RepairRequest", "higher", inAllRoles("sends RepairReply")},
		{"RepairReply", "lower", inAllRoles("ignored")},
		{"RepairReply", "same", inAllRoles("ignored")},
		{"RepairReply", "higher", inAllRoles("ignored")},
		{"SnapshotRequest", "lower", inAllRoles("streams a snapshot")},
		{"SnapshotRequest", "same", inAllRoles("streams a snapshot")},
		{"SnapshotRequest", "higher", inAllRoles("streams a snapshot")},
		// A leader holds all committed entries, so it does not believe that it was removed.
		{
			"NotMember",
			"lower",
			[4]string{
				"learns that it was removed", "learns that it was removed", "learns that it was removed", "ignored",
			},
		},
		{
			"NotMember",
			"same",
			[4]string{
				"learns that it was removed", "learns that it was removed", "learns that it was removed", "ignored",
			},
		},
		{
			"NotMember",
			"higher",
			[4]string{
				"learns that it was removed", "learns that it was removed", "learns that it was removed", "ignored",
			},
		},
	}
}

// inputTable lists the expected effects of each input method, with the arguments from passInput. The columns are
// follower, pre-candidate, candidate and leader.
func inputTable() []tableRow {
	return []tableRow{
		{
			"Propose",
			"",
			[4]string{"sends Forward", "refuses to clients", "refuses to clients", "log grows, sends Append"},
		},
		{"Read", "", [4]string{"sends ReadRequest", "refuses to clients", "refuses to clients", "sends Heartbeat"}},
		{
			"ChangeMembership",
			"",
			[4]string{
				"refuses to clients", "refuses to clients", "refuses to clients", "log grows, sends Append, accepts",
			},
		},
		{"Transfer", "", [4]string{"refuses to clients", "refuses to clients", "refuses to clients", "accepts"}},
		{"Persisted", "", [4]string{"ignored", "ignored", "ignored", "updates its state"}},
		{"Applied", "", inAllRoles("ignored")},
		{"Fetched", "", inAllRoles("ignored")},
		{"SnapshotReceived", "", [4]string{
			"log grows, commits, acks",
			"becomes follower, log grows, commits",
			"becomes follower, log grows, commits",
			"ignored",
		}},
		{"SnapshotSent", "", inAllRoles("ignored")},
		{"Compacted", "", inAllRoles("updates its state")},
		{"RecordIncarnation", "", [4]string{
			"updates its state", "updates its state", "updates its state", "sends Append",
		}},
		{"ClearDivergence", "", [4]string{"ignored", "ignored", "ignored", "ignored"}},
		{"Unreachable", "", [4]string{"refuses to clients", "ignored", "ignored", "updates its state"}},
		{"PeerStopped", "", [4]string{
			"becomes pre-candidate, sends VoteRequest, refuses to clients", "ignored", "ignored", "updates its state",
		}},
		{"Backlogged", "", [4]string{
			"updates its state", "updates its state", "updates its state", "updates its state",
		}},
		{"ReportDelay", "", [4]string{
			"updates its state", "updates its state", "updates its state", "updates its state",
		}},
		{"ReportQuota", "", [4]string{
			"updates its state", "updates its state", "updates its state", "updates its state",
		}},
		{"ReportSpace", "", [4]string{"answers", "updates its state", "updates its state", "updates its state"}},
	}
}
