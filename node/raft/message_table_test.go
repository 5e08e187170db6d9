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

// cell is one row of the behaviour table. It describes how a member reacts to one input, in each of the four roles.
type cell struct {
	// kind is a message type with an optional variant, such as "VoteRequest pre", or the name of a Core method.
	kind string
	term string // the message's term relative to the member's: lower, same or higher; empty for a method call
	// does lists the expected effects, as described by observe, indexed by Role.
	does [4]string
}

// TestEveryKindInEveryRole checks the core against peerTable and inputTable. The member under test is member 1 of three
// voters. Every message comes from member 2, which is the leader if member 1 is a follower. "malformed" means that Step
// returns an error because the protocol forbids the message.
func TestEveryKindInEveryRole(t *testing.T) {
	for _, c := range append(peerTable(), inputTable()...) {
		for role, want := range c.does {
			got := observe(t, Role(role), c)
			if got != want {
				t.Errorf("%s (term: %s) in role %v: effects = %q, want %q", c.kind, c.term, Role(role), got, want)
			}
		}
	}
}

// TestEveryKindHasARow fails if a message type or an input method of Core is missing from the tables.
func TestEveryKindHasARow(t *testing.T) {
	peer, own := map[string]bool{}, map[string]bool{}
	rows := map[string]bool{}
	for _, c := range peerTable() {
		peer[base(c.kind)] = true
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
			l := inRole(t, role)
			b := body(l, c.kind, l.hard.Term)
			before := fingerprint(l)
			err := l.Step(Message{To: 1, FromIncarnation: 1, Term: l.hard.Term, Body: b})
			l.run()
			if !errors.Is(err, ErrMalformed) {
				t.Errorf("%s without a sender, role %v: error = %v, want ErrMalformed", c.kind, role, err)
			}
			if got := fingerprint(l); got != before {
				t.Errorf("%s without a sender, role %v: state = %s, want it unchanged: %s", c.kind, role, got, before)
			}
		}
	}
}

// base strips the variant from a row's kind. For example, it turns "VoteRequest pre" into "VoteRequest".
func base(kind string) string {
	name, _, _ := strings.Cut(kind, " ")
	return name
}

// declaredKinds returns the names of all message types that are declared in message.go.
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

// declaredInputs returns the names of Core's input methods, other than Tick and Step.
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

// inRole returns member 1 of three voters in the given role, in term 5, with a log up to index 3 (term 4). A leader has
// also committed its no-op and appended one uncommitted command. A follower and a leader have read 70 pending.
func inRole(t *testing.T, role Role) *harness {
	l := newHarness(t, 1, voters(3), 4, 4)
	switch role {
	case RoleFollower:
		l.makeFollower(2, 5)
		l.input(func(core *Core) { core.Read(70) }) // forwarded to the leader
	case RolePreCandidate:
		l.makeFollower(2, 5)
		l.fireElectionTimer()
	case RoleCandidate:
		l.campaign()
	case RoleLeader:
		l.lead()
		l.ack(2, 3)
		l.propose("not committed")
		l.input(func(core *Core) { core.Read(70) })
	}

	l.wantRole(role, 5)
	l.takeSent()
	l.refused = nil
	l.accepted = nil
	l.events = nil
	l.reads = nil
	return l
}

// body returns a sample message of the given kind, with contents that the member is likely to accept.
func body(l *harness, kind string, term Term) Body {
	last := l.log.last
	switch base(kind) {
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
			Campaign: l.Core.campaign,
		}
	case "Append":
		last = l.log.findConflictByTerm(last.Index, term) // a leader has no entries of later terms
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

	l.t.Fatalf("no sample of %s: add one", kind)
	return nil
}

// passInput calls the Core method named by kind, with arguments that the member is likely to accept.
func passInput(l *harness, kind string) {
	l.t.Helper()
	switch kind {
	case "Propose":
		l.Propose([]Proposal{{Ref: 74, Payload: []byte("p")}})
	case "Read":
		l.Read(75)
	case "ChangeMembership":
		l.ChangeMembership(76, Change{Remove: []MemberID{3}})
	case "Transfer":
		l.Transfer(77, 2)
	case "Persisted":
		l.Persisted(l.seq)
	case "Applied":
		l.Core.Applied(l.Core.applied, nil, false)
	case "Fetched":
		l.Fetched(Fetch{To: 2}, Span{})
	case "SnapshotReceived":
		l.SnapshotReceived(2, LogStart{Position: Position{9, 4}, Config: 1, Membership: voters(3)})
	case "SnapshotSent":
		l.SnapshotSent(2, Position{}, true)
	case "Compacted":
		l.Compacted(LogStart{Position: Position{1, 1}, Config: 1, Membership: voters(3)})
	case "RecordIncarnation":
		l.RecordIncarnation(2, 2)
	case "ClearDivergence":
		l.ClearDivergence()
	case "Unreachable":
		l.Unreachable(2)
	case "PeerStopped":
		l.PeerStopped(2)
	case "ReportDelay":
		l.ReportDelay(1)
	case "ReportSpace":
		l.ReportSpace(Space{Low: true})
	case "Backlogged":
		l.Backlogged(true)
	default:
		l.t.Fatalf("no sample of %s: add one", kind)
	}
}

// fingerprint formats the parts of a member's state that an input can change, so that they can be compared.
func fingerprint(l *harness) string {
	return fmt.Sprintf("%+v %+v %+v %v %v %v %v %v %v %v",
		l.Status(), l.space, l.hard, l.log.start.Position, l.remoteReads,
		l.rounds, l.newReads, l.incarnations, l.backlogged, l.placement)
}

// observe passes the row's input to a member in the given role, and describes the effects in the wording of the tables.
func observe(t *testing.T, role Role, c cell) (does string) {
	l := inRole(t, role)
	l.slow = true // hold back disk writes, so that only the input itself has effects
	term := l.hard.Term
	switch c.term {
	case "lower":
		term--
	case "higher":
		term++
	}

	if c.kind == "Persisted" && role == RoleLeader {
		l.propose("not durable")
		l.takeSent()
	}

	before := fingerprint(l)
	role0 := l.role
	leader := l.leader
	hard := l.hard
	last := l.log.last
	commit := l.commit
	if c.term == "" {
		passInput(l, c.kind)
	} else if err := l.Step(Message{
		From:            2,
		To:              1,
		FromIncarnation: 1,
		Term:            term,
		Body:            body(l, c.kind, term),
	}); err != nil {
		return "malformed"
	}

	l.run()
	l.flush()
	var did []string

	say := func(when bool, what string) {
		if when {
			did = append(did, what)
		}
	}

	say(l.hard.Term != hard.Term, "enters the term")
	say(l.role != role0, fmt.Sprintf("becomes %v", l.role))
	say(l.leader == 2 && leader != 2, "follows")
	say(l.leader == 0 && leader == 2 && l.role == role0, "forgets the leader")
	say(l.hard.Vote == 2, "votes for it")
	say(l.log.last.Index > last.Index, "log grows")
	say(l.commit > commit, "commits")
	did = append(did, sends(l)...)
	say(len(l.reads) > 0, "grants reads")
	say(len(l.accepted) > 0, "accepts")
	say(len(l.refused) > 0, "refuses to clients")
	say(l.removed, "learns that it was removed")
	say(len(l.streams) > 0, "streams a snapshot")
	if len(did) == 0 {
		say(fingerprint(l) == before, "ignored")
		say(fingerprint(l) != before, "updates its state")
	}

	return strings.Join(did, ", ")
}

// sends describes the sent messages. Replies are described by their outcome, and other messages by their type.
func sends(l *harness) []string {
	var kinds []string
	for _, m := range l.sent {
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

// all returns the same expectation for all four roles.
func all(what string) [4]string { return [4]string{what, what, what, what} }

// peerTable lists the expected effects of each message. The columns are follower, pre-candidate, candidate and leader.
func peerTable() []cell {
	return []cell{
		{"VoteRequest", "lower", all("answers no")},
		{"VoteRequest", "same", [4]string{"answers no", "votes for it, answers yes", "answers no", "answers no"}},
		{"VoteRequest", "higher", [4]string{
			"ignored",
			"enters the term, becomes follower, votes for it, answers yes",
			"enters the term, becomes follower, votes for it, answers yes",
			"ignored",
		}},
		{"VoteRequest pre", "lower", all("answers no")},
		{"VoteRequest pre", "same", all("answers no")},
		{"VoteRequest pre", "higher", [4]string{"ignored", "becomes follower, answers yes", "answers yes", "ignored"}},
		{"VoteRequest transfer", "lower", all("answers no")},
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
		{"VoteReply", "lower", all("ignored")},
		{"VoteReply", "same", [4]string{"ignored", "ignored", "becomes leader, log grows, sends Append", "ignored"}},
		{"VoteReply", "higher", [4]string{
			"enters the term, forgets the leader, refuses to clients",
			"enters the term, becomes follower",
			"enters the term, becomes follower",
			"enters the term, becomes follower, refuses to clients",
		}},
		{"VoteReply refused", "lower", all("ignored")},
		{"VoteReply refused", "same", all("ignored")},
		{"VoteReply refused", "higher", [4]string{
			"enters the term, forgets the leader, refuses to clients",
			"enters the term, becomes follower",
			"enters the term, becomes follower",
			"enters the term, becomes follower, refuses to clients",
		}},
		{"VoteReply pre", "lower", all("ignored")},
		{"VoteReply pre", "same", all("ignored")},
		{
			"VoteReply pre",
			"higher",
			[4]string{"ignored", "enters the term, becomes candidate, sends VoteRequest", "ignored", "ignored"},
		},
		{"Append", "lower", all("rejects")},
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
		{"AppendReply", "lower", all("ignored")},
		{"AppendReply", "same", [4]string{"ignored", "ignored", "ignored", "commits, sends Heartbeat"}},
		{"AppendReply", "higher", [4]string{
			"enters the term, forgets the leader, refuses to clients",
			"enters the term, becomes follower",
			"enters the term, becomes follower",
			"enters the term, becomes follower, refuses to clients",
		}},
		{"AppendReply rejected", "lower", all("ignored")},
		{"AppendReply rejected", "same", [4]string{"ignored", "ignored", "ignored", "sends Append"}},
		{"AppendReply rejected", "higher", [4]string{
			"enters the term, forgets the leader, refuses to clients",
			"enters the term, becomes follower",
			"enters the term, becomes follower",
			"enters the term, becomes follower, refuses to clients",
		}},
		{"Heartbeat", "lower", all("answers")},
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
		{"Heartbeat no-reply", "lower", all("answers")},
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
		{"HeartbeatReply", "lower", all("ignored")},
		{"HeartbeatReply", "same", [4]string{"ignored", "ignored", "ignored", "grants reads"}},
		{"HeartbeatReply", "higher", [4]string{
			"enters the term, forgets the leader, refuses to clients",
			"enters the term, becomes follower",
			"enters the term, becomes follower",
			"enters the term, becomes follower, refuses to clients",
		}},
		{"TimeoutNow", "lower", all("ignored")},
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
		{"Forward", "lower", [4]string{"answers", "answers", "answers", "log grows, sends Append"}},
		{"Forward", "same", [4]string{"answers", "answers", "answers", "log grows, sends Append"}},
		{"Forward", "higher", all("answers")},
		{"ForwardRefused", "lower", all("refuses to clients")},
		{"ForwardRefused", "same", all("refuses to clients")},
		{"ForwardRefused", "higher", all("refuses to clients")},
		{"ReadRequest", "lower", [4]string{"answers", "answers", "answers", "sends Heartbeat"}},
		{"ReadRequest", "same", [4]string{"answers", "answers", "answers", "sends Heartbeat"}},
		{"ReadRequest", "higher", all("answers")},
		{"ReadReply", "lower", [4]string{"grants reads", "ignored", "ignored", "ignored"}},
		{"ReadReply", "same", [4]string{"grants reads", "ignored", "ignored", "ignored"}},
		{"ReadReply", "higher", [4]string{"grants reads", "ignored", "ignored", "ignored"}},
		{"RepairRequest", "lower", all("sends RepairReply")},
		{"RepairRequest", "same", all("sends RepairReply")},
		{"RepairRequest", "higher", all("sends RepairReply")},
		{"RepairReply", "lower", all("ignored")},
		{"RepairReply", "same", all("ignored")},
		{"RepairReply", "higher", all("ignored")},
		{"SnapshotRequest", "lower", all("streams a snapshot")},
		{"SnapshotRequest", "same", all("streams a snapshot")},
		{"SnapshotRequest", "higher", all("streams a snapshot")},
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

// inputTable lists the expected effects of each input method, with the same columns as peerTable.
func inputTable() []cell {
	return []cell{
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
		{"Applied", "", all("ignored")},
		{"Fetched", "", all("ignored")},
		{"SnapshotReceived", "", [4]string{
			"log grows, commits, acks",
			"becomes follower, log grows, commits",
			"becomes follower, log grows, commits",
			"ignored",
		}},
		{"SnapshotSent", "", all("ignored")},
		{"Compacted", "", all("updates its state")},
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
		{"ReportSpace", "", [4]string{"answers", "updates its state", "updates its state", "updates its state"}},
	}
}
