package raft

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
)

// TestScripts runs the data-driven scripts in testdata/stories, each of which demonstrates one part of the protocol. To
// update the expected output, run: go test ./node/raft -run TestScripts -rewrite.
//
// In the output, "1->2 in 3: Append ..." is a message from member 1 to member 2 in term 3. It is printed when it is
// delivered, or with "is lost" when it is dropped. "1: ..." is a state change on member 1, or a response to its
// clients. The cluster makes progress only through these commands:
//
//	cluster [voters=N] [learners=N] [empty=N] [TUNING=N]   create a cluster whose members share their first entry;
//	                         empty members are in no membership yet. TUNING: keep, uncommitted, inflight,
//	                         inflightbytes, appendbytes, tail, lag. Lines of input set logs: "2: 1 1 4" gives
//	                         member 2 three commands of these terms after the first entry
//	form ID                  bootstrap a cluster of one on an empty member
//	elect ID                 fire its election timer, then settle
//	fire ID                  fire its election timer
//	tick ID... [n=N]         advance the time of these members only
//	lapse ID...              let an election timeout pass for these members without firing their timers
//	settle [ticks=N] [hold]  sync disks and deliver messages until nothing is left to do, after each of N ticks;
//	                         with hold, snapshots are not delivered
//	sync ID                  sync all queued batches of a member
//	hang ID, wake ID         the disk of a member stops answering, answers again
//	deliver, lose, repeat, hold [from=ID] [to=ID] [kind=KIND] [first]   deliver, drop, duplicate or just list the
//	                         messages in flight that match, or only the first one
//	stream ok | fail         end the oldest snapshot stream
//	propose ID PAYLOAD... [grows]   propose in one batch; grows: the commands can make the data grow
//	propose ID PAYLOAD... repairs   the commands may use the last disk space
//	points [every=N]         from now on the stores compute a state checksum at every Nth entry
//	spoil ID                 make its store diverge from now on
//	space ID [low] [out]     set the free space of its disk
//	read ID
//	change ID [add=(ID,...)] [promote=(ID,...)] [remove=(ID,...)] [planned=INDEX]
//	transfer ID [to=ID]
//	isolate ID, heal         partition a member in both directions; remove all partitions
//	cut from=ID to=ID        cut one direction of one link
//	crash ID keep=synced|all power failure: the disk keeps only acknowledged batches, or all queued batches
//	start ID
//	damage ID [lost=(INDEX,...)] [store]   a member that is down loses the content of entries, or its store
//	compact ID at=INDEX      compact its log
//	unreachable ID peer=ID   its transport reports lost messages to a peer
//	stopped ID peer=ID       its transport reports that the process of a peer has ended
//	send from=ID to=ID term=N kind=KIND [incarnation=N] [pre] [transfer] [prev=INDEX] [prevterm=N] [commit=N]
//	    deliver this message
//	state [ID...]            role, term and log of members
//	log [ID...]              entries of members
//	progress ID              the leader's view of its peers
//
// Every command accepts quiet (no output) and terse (no messages, disk writes or applied entries).
func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata/stories", func(t *testing.T, path string) {
		s := &script{}
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			s.t = t
			s.d = d
			s.lines = nil
			if s.w != nil {
				s.w.t = t
			}
			s.run()
			return s.text()
		})
	})
}

// script holds the state of one running script.
type script struct {
	t     *testing.T
	d     *datadriven.TestData
	w     *world
	lines []string
}

func (s *script) printf(format string, args ...any) {
	s.lines = append(s.lines, fmt.Sprintf(format, args...))
}

// text returns the output of the command, with the leading zeros of member IDs removed.
func (s *script) text() string {
	if s.d.HasArg("quiet") {
		return ""
	}

	lines := s.lines
	if s.d.HasArg("terse") {
		lines = slices.DeleteFunc(slices.Clone(lines), func(line string) bool {
			return strings.Contains(line, "->") || strings.Contains(line, ": durable: ") ||
				strings.Contains(line, ": applies ")
		})
	}

	// Member IDs are printed as 16 hex digits. Find each such word, and strip its leading zeros.
	id := regexp.MustCompile(`\b0*([0-9a-f]+)\b`)
	return regexp.MustCompile(`\b[0-9a-f]{16}\b`).ReplaceAllStringFunc(strings.Join(lines, "\n"),
		func(hex string) string {
			return id.ReplaceAllString(hex, "$1")
		})
}

// run executes the current command. It handles the commands that control time, the network and the disks, and leaves
// the others to runRequest.
func (s *script) run() {
	w := s.w
	switch s.d.Cmd {
	case "cluster":
		s.cluster()
	case "elect":
		s.fire(s.node())
		w.runUntilIdle()
	case "fire":
		s.fire(s.node())
	case "tick":
		for range s.number("n", 1) {
			for _, n := range s.members() {
				n.core.Tick()
				w.drain(n)
			}
		}
	case "lapse":
		for _, n := range s.members() {
			// The minimum election timeout has passed, so the member answers vote requests. Its own timer is set far
			// beyond that.
			n.core.elapsed, n.core.timeout = n.core.cfg.ElectionTicks, 2*n.core.cfg.ElectionTicks
		}
	case "settle":
		w.holdStreams = s.d.HasArg("hold")
		w.settle(s.number("ticks", 0))
		w.holdStreams = false
	case "sync":
		w.sync(s.node(), len(s.node().queue))
	case "hang", "wake":
		s.node().hung = s.d.Cmd == "hang"
	case "deliver", "lose", "repeat", "hold":
		s.messages()
	case "stream":
		if len(w.streams) == 0 {
			s.d.Fatalf(s.t, "no snapshot is in flight")
		}
		w.endStream(0, s.d.HasArg("ok"))
	case "isolate":
		w.isolate(s.node().id, true)
	case "cut":
		w.cut[[2]MemberID{s.id("from"), s.id("to")}] = true
	case "heal":
		clear(w.cut)
		w.connect()
	case "crash":
		if s.word("keep") == "all" {
			s.writeUnacknowledged(s.node())
		}
		w.crash(s.node().id)
	case "damage":
		s.damage(s.node())
	case "start":
		w.start(s.node().id)
	case "form":
		s.bootstrap(s.node())
	case "send":
		s.send()
	default:
		s.runRequest()
	}
}

// runRequest runs the commands that send a request to a member or print its state.
func (s *script) runRequest() {
	w := s.w
	switch s.d.Cmd {
	case "propose":
		var ps []Proposal
		for _, arg := range s.d.CmdArgs[1:] {
			if !slices.Contains([]string{"quiet", "terse", "grows", "repairs"}, arg.Key) {
				w.nextRef++
				ps = append(ps, Proposal{
					Ref:     w.nextRef,
					Grows:   s.d.HasArg("grows"),
					Repairs: s.d.HasArg("repairs"),
					Payload: []byte(arg.Key),
				})
			}
		}
		w.input(s.node(), func(core *Core) { core.Propose(ps) })
	case "read":
		w.read(s.node())
	case "change":
		c := Change{ExpectedConfig: Index(s.number("planned", 0)), Promote: s.ids("promote"), Remove: s.ids("remove")}
		for _, id := range s.ids("add") {
			c.AddLearners = append(c.AddLearners, Member{ID: id})
		}
		w.change(s.node(), c)
	case "transfer":
		w.nextRef++
		w.input(s.node(), func(core *Core) { core.Transfer(w.nextRef, s.id("to")) })
	case "compact":
		w.compact(s.node(), Index(s.number("at", 0)))
	case "points":
		w.hashInterval = Index(s.number("every", 1))
	case "spoil":
		// The offset differs by member, so that two spoiled stores do not agree with each other.
		s.node().hashOffset = 0xbad + uint32(s.node().id)
	case "space":
		w.input(s.node(), func(core *Core) { core.ReportSpace(Space{Low: s.d.HasArg("low"), Out: s.d.HasArg("out")}) })
	case "unreachable":
		w.input(s.node(), func(core *Core) { core.Unreachable(s.id("peer")) })
	case "stopped":
		w.input(s.node(), func(core *Core) { core.PeerStopped(s.id("peer")) })
	case "state":
		for _, n := range s.members() {
			s.state(n)
		}
	case "log":
		for _, n := range s.members() {
			s.printf("%v: %s", n.id, describeLog(n))
		}
	case "progress":
		for _, p := range s.node().core.Status().Progress {
			s.printf("%v: %v, match %d, next %d", p.ID, p.Mode, p.Match, p.Next)
		}
	default:
		s.d.Fatalf(s.t, "unknown command %s", s.d.Cmd)
	}
}

// cluster creates N voters and M learners that share their first, committed entry.
func (s *script) cluster() {
	tuning := Config{
		MaxUncommittedBytes: s.number("uncommitted", 0),
		MaxInflightMessages: s.number("inflight", 0),
		MaxInflightBytes:    s.number("inflightbytes", 0),
		MaxAppendBytes:      s.number("appendbytes", 0),
		TailBytes:           s.number("tail", 0),
		CaughtUpLag:         Index(s.number("lag", 0)),
	}

	w := emptyWorld(s.t, 1, tuning)
	w.keepEntries = Index(s.number("keep", 0))
	voting := slices.Repeat([]Suffrage{SuffrageVoter}, s.number("voters", 3))
	learning := slices.Repeat([]Suffrage{SuffrageLearner}, s.number("learners", 0))
	w.populate(membershipOf(append(voting, learning...)...))
	for range s.number("empty", 0) {
		w.add(MemberID(len(w.ids)+1), Restored{})
	}

	s.w = w
	if s.d.Input != "" {
		s.fillLogs()
	}

	w.trace = s.printf
}

// fillLogs adds commands of the given terms to the members' logs, after the first entry.
func (s *script) fillLogs() {
	for line := range strings.Lines(s.d.Input) {
		id, terms, _ := strings.Cut(strings.TrimSpace(line), ":")
		n := s.member(id)
		for _, field := range strings.Fields(terms) {
			term, err := strconv.Atoi(field)
			if err != nil {
				s.d.Fatalf(s.t, "%q is not a term", field)
			}
			last := Index(len(n.disk.Entries))
			n.disk.Entries = append(n.disk.Entries, commands(last, Term(term))...)
			n.disk.Hard.Term = max(n.disk.Hard.Term, Term(term))
		}

		s.w.rules.Assume(n.disk.Entries)
		s.w.start(n.id)
	}
}

// bootstrap bootstraps a cluster of one on an empty member.
func (s *script) bootstrap(n *node) {
	n.write(BootstrapBatch(Member{ID: n.id}))
	s.w.start(n.id)
}

// fire makes the member's election timer fire.
func (s *script) fire(n *node) {
	n.core.elapsed = n.core.timeout - 1
	n.core.Tick()
	s.w.drain(n)
}

// damage removes the content of entries, or the store, of a member that is down.
func (s *script) damage(n *node) {
	if n.up {
		s.d.Fatalf(s.t, "member %v is up", n.id)
	}
	if arg, ok := s.d.Arg("lost"); ok {
		for _, v := range arg.Vals {
			i, err := strconv.Atoi(v)
			if err != nil {
				s.d.Fatalf(s.t, "%q is not an index", v)
			}
			// Applied entries need no repair.
			n.applied = min(n.applied, max(Index(i)-1, n.disk.LogStart.Position.Index))
			n.lose(Index(i))
		}
	}
	if s.d.HasArg("store") {
		n.applied = 0
	}
}

// writeUnacknowledged writes all queued batches without acknowledging them.
func (s *script) writeUnacknowledged(n *node) {
	for _, j := range n.queue {
		n.write(j.batch)
		s.w.traceDurable(n, j.batch)
	}
}

// messages delivers, drops, duplicates or lists messages in flight.
func (s *script) messages() {
	w := s.w
	from := s.id("from")
	to := s.id("to")
	wantKind := s.word("kind")

	for _, m := range slices.Clone(w.inflight) {
		if (from != 0 && m.From != from) || (to != 0 && m.To != to) || (wantKind != "" && kind(m.Body) != wantKind) {
			continue
		}

		// Earlier iterations have changed w.inflight, so find the message again. Bodies with slices cannot be compared
		// with ==.
		at := slices.IndexFunc(w.inflight, func(x Message) bool {
			return fmt.Sprintf("%+v", x) == fmt.Sprintf("%+v", m)
		})
		switch s.d.Cmd {
		case "deliver":
			w.deliver(at)
		case "lose":
			s.printf("%s is lost", describe(m))
			w.inflight = slices.Delete(w.inflight, at, at+1)
		case "repeat":
			w.inflight = append(w.inflight, m)
		case "hold":
			s.printf("%s", describe(m))
		}

		if s.d.HasArg("first") {
			return
		}
	}
}

// send delivers a message that the script describes.
func (s *script) send() {
	prev := Position{Index(s.number("prev", 0)), Term(s.number("prevterm", 0))}
	bodies := []Body{
		VoteRequest{Pre: s.d.HasArg("pre"), Transfer: s.d.HasArg("transfer"), Last: prev},
		Append{Prev: prev, Commit: Index(s.number("commit", 0))},
		Heartbeat{Commit: Index(s.number("commit", 0))},
		TimeoutNow{},
	}

	i := slices.IndexFunc(bodies, func(b Body) bool { return kind(b) == s.word("kind") })
	if i < 0 {
		s.d.Fatalf(s.t, "cannot make a message of kind %q", s.word("kind"))
	}

	from, to := s.id("from"), s.id("to")
	m := Message{
		From:            from,
		To:              to,
		FromIncarnation: s.w.nodes[from].incarnation,
		ToIncarnation:   Incarnation(s.number("incarnation", 0)),
		Term:            Term(s.number("term", 0)),
		Body:            bodies[i],
	}

	s.w.forged = true
	s.w.inflight = append(s.w.inflight, m)
	s.w.deliver(len(s.w.inflight) - 1)
}

// state prints one line with the member's role, term, log and membership, or with its disk's contents if it is down.
func (s *script) state(n *node) {
	if !n.up {
		last := n.disk.LogStart.Position.Index + Index(len(n.disk.Entries))
		s.printf("%v: down; on disk: term %d, vote %d, log up to %d",
			n.id, n.disk.Hard.Term, uint64(n.disk.Hard.Vote), last)
		return
	}

	c := n.core
	leader := ""
	if c.leader != 0 && c.leader != n.id {
		leader = fmt.Sprintf(" of %v", c.leader)
	}

	damage := ""
	b := c.BasicStatus()
	if !c.intact() {
		damage = fmt.Sprintf("; applied %d, lost %d%s", c.applied, c.repair.lost, flagged(", rebuilding", b.Rebuilding))
	}

	s.printf("%v: %v%s in term %d; log %v, durable %d, commit %d%s; config %d: %s", n.id, c.role, leader, c.hard.Term,
		c.log.last, c.writer.durable, c.commit, damage, c.configIndex, describeMembership(c.Membership()))
}

// describeLog formats the entries that a member holds in memory.
func describeLog(n *node) string {
	text := ""
	if start := n.core.log.start.Position; start.Index > 0 {
		text = fmt.Sprintf("behind %v: ", start)
	}
	return text + describeEntries(n.core.log.entries)
}

// node returns the member that is specified by the command's first argument.
func (s *script) node() *node {
	if len(s.d.CmdArgs) == 0 {
		s.d.Fatalf(s.t, "%s needs a member", s.d.Cmd)
	}
	return s.member(s.d.CmdArgs[0].Key)
}

func (s *script) member(name string) *node {
	id, err := strconv.Atoi(name)
	if err != nil || s.w.nodes[MemberID(id)] == nil {
		s.d.Fatalf(s.t, "%q is not a member", name)
	}
	return s.w.nodes[MemberID(id)]
}

// members returns the members that the command specifies, or all members if it specifies none.
func (s *script) members() []*node {
	var found []*node
	for _, arg := range s.d.CmdArgs {
		if _, err := strconv.Atoi(arg.Key); err == nil {
			found = append(found, s.member(arg.Key))
		}
	}

	if len(found) == 0 {
		for _, id := range s.w.ids {
			found = append(found, s.w.nodes[id])
		}
	}

	return found
}

// number returns the value of the argument key, or n if the argument is missing.
func (s *script) number(key string, n int) int {
	s.d.MaybeScanArgs(s.t, key, &n)
	return n
}

func (s *script) word(key string) string {
	var word string
	s.d.MaybeScanArgs(s.t, key, &word)
	return word
}

func (s *script) id(key string) MemberID { return MemberID(s.number(key, 0)) }

func (s *script) ids(key string) []MemberID {
	arg, ok := s.d.Arg(key)
	if !ok {
		return nil
	}
	var ids []MemberID
	for _, v := range arg.Vals {
		ids = append(ids, s.member(v).id)
	}
	return ids
}
