package raft

import (
	"fmt"
	"reflect"
	"strings"
)

// This file formats messages, entries and state changes for the golden output of TestScripts, and for failure messages.

// refusals holds the name of each Refusal, indexed by its value.
var refusals = [...]string{
	"not refused", "no leader", "busy", "transferring", "stale config", "in flight", "unknown member", "exists",
	"lagging", "invalid", "no space", "no quorum",
}

// kind returns the type name of a message body, such as "Append".
func kind(b Body) string { return reflect.TypeOf(b).Name() }

// tracef adds a line to the trace, if tracing is enabled.
func (w *world) tracef(format string, args ...any) {
	if w.trace != nil {
		w.trace(format, args...)
	}
}

// traced wraps a Message or an Entry, so that it is formatted only if tracing is enabled.
type traced struct{ what any }

// String formats the wrapped message or entry.
func (t traced) String() string {
	if e, ok := t.what.(Entry); ok {
		return describeEntry(e)
	}
	return describe(t.what.(Message))
}

// describe formats a message on one line, such as "1->2 in 3: TimeoutNow" for a message from member 1 to member 2 in
// term 3.
func describe(m Message) string {
	return fmt.Sprintf("%d->%d in %d: %s%s", uint64(m.From), uint64(m.To), m.Term, kind(m.Body), describeBody(m.Body))
}

func describeBody(b Body) string {
	switch b := b.(type) {
	case VoteRequest:
		return fmt.Sprintf(" last=%v%s%s", b.Last, flagged(" pre", b.Pre), flagged(" transfer", b.Transfer))
	case VoteReply:
		return flagged(" pre", b.Pre) + map[bool]string{true: " granted", false: " refused"}[b.Granted]
	case Append:
		return fmt.Sprintf(" prev=%v commit=%d [%s]", b.Prev, b.Commit, describeEntries(b.Entries))
	case AppendReply:
		if b.Rejected {
			return fmt.Sprintf(" rejected prev=%d hint=%v", b.Match, b.Hint)
		}
		return fmt.Sprintf(" match=%d", b.Match)
	case Heartbeat:
		return fmt.Sprintf(
			" commit=%d%s%s", b.Commit, numbered(" read=", b.Read), describeSpace(b.Space)+describePoint(b.StateHash)+
				flagged(" diverged", b.Diverged)+flagged(" no-reply", b.NoReply))
	case HeartbeatReply:
		return numbered(" read=", b.Read) + describeSpace(b.Space) + describePoint(b.StateHash)
	case Forward:
		refs := ""
		for _, p := range b.Proposals {
			refs += fmt.Sprintf(" %d:%q", p.Ref, p.Payload)
		}
		return refs
	case ForwardRefused:
		return fmt.Sprintf(" %v %s", b.Refs, refusals[b.Reason])
	case ReadRequest:
		return numbered(" ref=", b.Ref)
	case ReadReply:
		if b.Reason != NotRefused {
			return fmt.Sprintf(" ref=%d %s", b.Ref, refusals[b.Reason])
		}
		return fmt.Sprintf(" ref=%d index=%d", b.Ref, b.Index)
	case NotMember:
		return fmt.Sprintf(" config=%d", b.Config)
	case RepairRequest:
		return fmt.Sprintf(" %d to %d", b.From, b.To)
	case RepairReply:
		return fmt.Sprintf(" first=%d [%s]", b.First, describeEntries(b.Entries))
	case SnapshotRequest:
		return fmt.Sprintf(" min=%d committed=%v", b.Min, b.Committed)
	}
	return ""
}

// describePoint formats a state checksum as " point=INDEX:SUM", or returns "" if there is none.
func describePoint(p StateHash) string {
	if p.Index == 0 {
		return ""
	}
	return fmt.Sprintf(" point=%d:%x", p.Index, p.Sum)
}

func describeSpace(s Space) string { return flagged(" low", s.Low) + flagged(" out", s.Out) }

// flagged returns name if on is set, and "" otherwise.
func flagged(name string, on bool) string {
	if on {
		return name
	}
	return ""
}

// numbered returns name followed by n, or "" if n is 0.
func numbered(name string, n uint64) string {
	if n == 0 {
		return ""
	}
	return fmt.Sprint(name, n)
}

func describeEntries(entries []Entry) string {
	var parts []string
	for _, e := range entries {
		parts = append(parts, describeEntry(e))
	}
	return strings.Join(parts, ", ")
}

func describeEntry(e Entry) string {
	switch e.Kind {
	case EntryLost:
		return fmt.Sprintf("%v lost", e.Position())
	case EntryNoop:
		return fmt.Sprintf("%v no-op", e.Position())
	case EntryMembership:
		m, err := DecodeMembership(e.Payload)
		if err != nil {
			return fmt.Sprintf("%v membership that cannot be read: %v", e.Position(), err)
		}
		return fmt.Sprintf("%v %s", e.Position(), describeMembership(m))
	}
	return fmt.Sprintf("%v %q", e.Position(), e.Payload)
}

// describeMembership lists the voters and the learners. A joint membership is shown as "new voters+old voters".
func describeMembership(m Membership) string {
	in, out := m.Voters()
	s := fmt.Sprintf("voters=%d", in)
	if m.Joint() {
		s = fmt.Sprintf("joint voters=%d+%d", in, out)
	}

	var learners []uint64
	for _, x := range m.Members {
		if x.Suffrage == SuffrageLearner {
			learners = append(learners, uint64(x.ID))
		}
	}

	if learners != nil {
		s += fmt.Sprintf(" learners=%d", learners)
	}
	return s
}

// traceDurable traces a batch that has become durable on a member's disk.
func (w *world) traceDurable(n *node, b Batch) {
	if b.Empty() || w.trace == nil {
		return
	}

	var parts []string
	if b.LogStart != nil {
		parts = append(parts, fmt.Sprintf("log restarts behind %v", b.LogStart.Position))
	}
	if b.Hard != nil {
		parts = append(parts, fmt.Sprintf("term %d vote %d", b.Hard.Term, uint64(b.Hard.Vote)))
	}
	if len(b.Entries) > 0 {
		parts = append(parts, describeEntries(b.Entries))
	}

	if len(b.Repairs) > 0 {
		parts = append(parts, "repaired "+describeEntries(b.Repairs))
	}

	w.tracef("%v: durable: %s", n.id, strings.Join(parts, "; "))
}

// traceOutput traces a member's state changes and its responses to clients.
func (w *world) traceOutput(n *node, out Output) {
	if w.trace == nil {
		return
	}

	for _, e := range out.Events {
		if c, ok := e.(ConfigChanged); ok {
			w.tracef("%v: config %d: %s", n.id, c.Index, describeMembership(c.Membership))
			continue
		}
		w.tracef("%v: %v", n.id, e)
	}

	for _, a := range out.Accepted {
		w.tracef("%v: request %d accepted%s",
			n.id, a.Ref, map[bool]string{true: fmt.Sprintf(" at %v", a.At)}[a.At.Index != 0])
	}

	for _, r := range out.Refused {
		w.tracef("%v: request %d refused: %s", n.id, r.Ref, refusals[r.Reason])
	}

	for _, g := range out.Reads {
		w.tracef("%v: read %d granted at %d", n.id, g.Ref, g.Index)
	}

	for _, f := range out.Fetches {
		w.tracef("%v: fetches entries from %d on for %v%s", n.id, f.From, f.To, flagged(" to repair its log", f.Repair))
	}

	for _, to := range out.Snapshots {
		w.tracef("%v: starts a snapshot stream to %v", n.id, to)
	}

	if out.Install != nil {
		w.tracef("%v: installs the snapshot of %v%s",
			n.id, out.Install.LogStart.Position, flagged(" and keeps its log", out.Install.KeepLog))
	}
	if out.Removed {
		w.tracef("%v: learns that it was removed", n.id)
	}
	if now := n.core.BasicStatus().Commit; now != n.commit {
		w.tracef("%v: commit %d", n.id, now)
		n.commit = now
	}
}
