package raft

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// world is a small deterministic cluster of cores. Tests deliver its messages, sync its disks and advance its time. It
// checks the invariants of the protocol at every step.
type world struct {
	t            testing.TB
	rng          *rand.Rand
	nodes        map[MemberID]*node
	ids          []MemberID
	inflight     []Message
	cut          map[[2]MemberID]bool
	leaders      map[Term]MemberID
	committed    []Entry // committed entries by index-1, as first applied by any member
	nextRef      uint64
	granted      map[uint64]Index
	refused      map[uint64]Refusal
	minReadIndex map[uint64]Index                 // for each read: the commit index when it was requested
	faultRate    int                              // rate of faults, see chaosStep
	keepEntries  Index                            // entries kept by a compaction, 0: never compact
	streams      []stream                         // snapshots that are being sent
	holdStreams  bool                             // snapshots are not delivered
	hashInterval Index                            // interval of the stores' state checksums in entries, 0: none
	tuning       Config                           // settings of all members; ID, Boot and Rand are filled in
	trace        func(format string, args ...any) // receives the trace; nil: no trace

	damaged, repaired damageCount
}

// stream is one snapshot that is being sent to a peer, with the sender's state when the stream began.
type stream struct {
	from, to MemberID
	boot     Boot // of the sender: a restart of the sender ends the stream
	start    LogStart
}

type node struct {
	id         MemberID
	core       *Core
	up         bool
	boot       Boot
	disk       Restored // durable
	queue      []job    // given to the writer, not durable
	applied    Index
	removed    bool
	hung       bool   // the disk answers nothing
	commit     Index  // as last traced
	hashOffset uint32 // added to the store's checksums to make its state differ; survives a restart
}

type job struct {
	batch        Batch
	afterPersist []Message
}

// newWorld returns a cluster of n voters with small limits. The seed selects the election timeout.
func newWorld(t testing.TB, seed uint64, n int) *world {
	w := emptyWorld(t, seed, Config{
		ElectionTicks:       3 + int(seed/3%3)*4,
		TailBytes:           256,
		MaxAppendBytes:      64,
		MaxInflightMessages: 4,
	})
	w.populate(voters(n))
	return w
}

func emptyWorld(t testing.TB, seed uint64, tuning Config) *world {
	return &world{
		t:            t,
		rng:          rand.New(rand.NewPCG(seed, 1)),
		nodes:        map[MemberID]*node{},
		cut:          map[[2]MemberID]bool{},
		leaders:      map[Term]MemberID{},
		granted:      map[uint64]Index{},
		refused:      map[uint64]Refusal{},
		minReadIndex: map[uint64]Index{},
		tuning:       tuning,
	}
}

// populate adds members that share the membership as their first, committed entry.
func (w *world) populate(m Membership) {
	e := sealed(1, 1, EntryMembership, m.AppendTo(nil))
	for _, x := range m.Members {
		w.add(x.ID, Restored{Hard: HardState{Term: 1, Commit: 1}, Entries: []Entry{e}})
	}
}

func (w *world) add(id MemberID, r Restored) {
	w.ids = append(w.ids, id)
	w.nodes[id] = &node{id: id, disk: r}
	w.start(id)
}

func (w *world) start(id MemberID) {
	n := w.nodes[id]
	n.boot++
	cfg := w.tuning
	cfg.ID = id
	cfg.Boot = n.boot
	cfg.Rand = rand.New(rand.NewPCG(w.rng.Uint64(), 2))
	r := n.disk
	r.Applied = n.applied
	r.Entries = slices.Clone(r.Entries)
	c, err := New(cfg, r)
	if err != nil {
		w.t.Fatalf("member %v: restart: %v", id, err)
	}

	n.core = c
	n.up = true
	n.queue = nil
	n.commit = c.BasicStatus().Commit
	w.connect()
}

// connect reports to all members that can reach each other which boots they run, as the transport's handshake does.
func (w *world) connect() {
	for _, a := range w.ids {
		for _, b := range w.ids {
			x, y := w.nodes[a], w.nodes[b]
			if a != b && x.up && y.up && !w.cut[[2]MemberID{a, b}] {
				w.input(x, func(core *Core) { core.RecordBoot(b, y.boot) })
			}
		}
	}
}

// crash stops a member and drops what was not synced.
func (w *world) crash(id MemberID) { w.nodes[id].up, w.nodes[id].queue = false, nil }

func (n *node) write(b Batch) {
	if b.LogStart != nil {
		n.disk.LogStart, n.disk.Entries = *b.LogStart, nil
	}
	if b.Hard != nil {
		n.disk.Hard = *b.Hard
	}
	if len(b.Entries) > 0 {
		keep := b.Entries[0].Index - n.disk.LogStart.Position.Index - 1
		n.disk.Entries = append(slices.Clone(n.disk.Entries[:keep]), b.Entries...)
	}
	n.repair(b.Repairs)
}

// sync makes the oldest queued batches durable and sends their MessagesAfterPersist.
func (w *world) sync(n *node, jobs int) {
	var seq uint64
	for range min(jobs, len(n.queue)) {
		j := n.queue[0]
		n.queue = n.queue[1:]
		n.write(j.batch)
		seq = max(seq, j.batch.Seq)
		w.checkAcks(n, j.afterPersist)
		w.inflight = append(w.inflight, j.afterPersist...)
		w.repaired.entries += len(j.batch.Repairs)
		w.traceDurable(n, j.batch)
	}
	if seq > 0 {
		w.input(n, func(core *Core) { core.Persisted(seq) })
	}
}

// input passes in an input of a member itself.
func (w *world) input(n *node, pass func(*Core)) {
	pass(n.core)
	w.drain(n)
}

// drain does what a member's core returns until there is nothing left.
func (w *world) drain(n *node) {
	for {
		out := n.core.Take()
		w.check(n, out)
		w.traceOutput(n, out)
		w.inflight = append(w.inflight, out.Messages...)
		if !out.Persist.Empty() || len(out.MessagesAfterPersist) > 0 {
			n.queue = append(n.queue, job{out.Persist, out.MessagesAfterPersist})
		}
		if out.Install != nil && n.rebuilding() {
			w.repaired.stores++
		}

		w.install(n, out.Install)
		w.apply(n, out.Commit)
		w.recordAnswers(n, out)
		for _, f := range out.Fetches {
			w.fetch(n, f)
		}

		for _, to := range out.Snapshots {
			w.snapshot(n, to)
		}

		n.removed = n.removed || out.Removed
		if out.Persist.Empty() &&
			len(out.Messages)+len(out.MessagesAfterPersist)+len(out.Commit)+len(out.Fetches)+len(out.Snapshots) == 0 {
			return
		}
	}
}

// install switches the store to a received snapshot, and restarts or compacts the log at once. No crash can happen in
// between here.
func (w *world) install(n *node, in *Install) {
	if in == nil {
		return
	}
	if in.LogStart.Position.Index < n.applied {
		w.t.Fatalf("member %v: goes back from %d to a snapshot of %v", n.id, n.applied, in.LogStart.Position)
	}

	n.applied, n.hashOffset = in.LogStart.Position.Index, 0
	for len(n.queue) > 0 {
		j := n.queue[0]
		n.queue = n.queue[1:]
		n.write(j.batch)
		w.inflight = append(w.inflight, j.afterPersist...)
		if j.batch.Seq > 0 {
			n.core.Persisted(j.batch.Seq)
		}
	}

	if in.KeepLog {
		n.compact(in.LogStart)
	}

	n.core.Applied(n.applied, nil, true)
}

// recordAnswers records the answers to this member's clients, and checks the read indexes.
func (w *world) recordAnswers(n *node, out Output) {
	for _, g := range out.Reads {
		w.granted[g.Ref] = g.Index
		if g.Index < w.minReadIndex[g.Ref] {
			w.t.Fatalf("member %v: read %d granted at %d, but %d was committed when it was asked for",
				n.id, g.Ref, g.Index, w.minReadIndex[g.Ref])
		}
	}
	for _, r := range out.Refused {
		w.refused[r.Ref] = r.Reason
	}
}

func (w *world) fetch(n *node, f Fetch) {
	start := n.disk.LogStart.Position
	span := Span{}
	if f.From > start.Index && int(f.From-start.Index) <= len(n.disk.Entries) {
		i := int(f.From - start.Index - 1)
		span.Prev = start
		if i > 0 {
			span.Prev = n.disk.Entries[i-1].Position()
		}
		to := i
		for to < min(i+3, len(n.disk.Entries)) && !n.disk.Entries[to].Lost() {
			to++
		}
		span.Entries = n.disk.Entries[i:to]
	}

	n.core.Fetched(Fetch{To: f.To, Repair: f.Repair}, span)
}

// snapshot begins a stream of the sender's applied state.
func (w *world) snapshot(n *node, to MemberID) {
	start, ok := n.core.LogStartAt(n.applied)
	if !ok {
		w.t.Fatalf("member %v: cannot describe its state at %d", n.id, n.applied)
	}
	w.streams = append(w.streams, stream{from: n.id, to: to, boot: n.boot, start: start})
}

// endStream ends a snapshot stream. The snapshot arrives if ok is set and the receiver can be reached.
func (w *world) endStream(i int, ok bool) {
	s := w.streams[i]
	w.streams = slices.Delete(w.streams, i, i+1)
	from, to := w.nodes[s.from], w.nodes[s.to]
	if !from.up || from.boot != s.boot {
		return
	}

	var at Position
	if ok = ok && to.up && !w.cut[[2]MemberID{s.from, s.to}]; ok {
		w.tracef("%v->%v snapshot of %v", s.from, s.to, s.start.Position)
		w.input(to, func(core *Core) { core.SnapshotReceived(s.from, s.start) })
		at = s.start.Position
	} else {
		w.tracef("%v->%v snapshot of %v fails", s.from, s.to, s.start.Position)
	}

	w.input(from, func(core *Core) { core.SnapshotSent(s.to, at, ok) })
}

// apply checks state machine safety, and that only durable entries are applied.
func (w *world) apply(n *node, entries []Entry) {
	for _, e := range entries {
		if e.Index != n.applied+1 {
			w.t.Fatalf("member %v: applies %d after %d", n.id, e.Index, n.applied)
		}

		last := n.disk.LogStart.Position.Index + Index(len(n.disk.Entries))
		if e.Index > last {
			w.t.Fatalf("member %v: applies %d, but its disk ends at %d", n.id, e.Index, last)
		}
		if n.disk.Entries[e.Index-n.disk.LogStart.Position.Index-1].Lost() {
			w.t.Fatalf("member %v: applies %d, which its disk has lost", n.id, e.Index)
		}

		if int(e.Index) <= len(w.committed) {
			if was := w.committed[e.Index-1]; was.Sum != e.Sum || was.Term != e.Term {
				w.t.Fatalf("member %v: applies %v, another applied %v there", n.id, e.Position(), was.Position())
			}
		} else {
			w.committed = append(w.committed, e)
		}

		n.applied = e.Index
		w.tracef("%v: applies %v", n.id, traced{e})
	}
	if len(entries) > 0 {
		n.core.Applied(n.applied, w.stateHashes(n, entries), false)
		if w.keepEntries > 0 && n.applied > n.disk.LogStart.Position.Index+2*w.keepEntries {
			w.compact(n, n.applied-w.keepEntries)
		}
	}
}

// stateHashes returns the state checksums that a member's store computes for these entries: the checksum at an index is
// the index.
func (w *world) stateHashes(n *node, entries []Entry) []StateHash {
	var hashes []StateHash
	for _, e := range entries {
		if w.hashInterval > 0 && e.Index%w.hashInterval == 0 {
			hashes = append(hashes, StateHash{e.Index, uint32(e.Index) + n.hashOffset})
		}
	}
	return hashes
}

func (w *world) compact(n *node, at Index) {
	start, ok := n.core.LogStartAt(at)
	if !ok {
		return
	}
	n.compact(start)
	n.core.Compacted(start)
}

// check validates every output.
func (w *world) check(n *node, out Output) {
	for i, e := range out.Persist.Entries {
		if i > 0 && e.Index != out.Persist.Entries[i-1].Index+1 {
			w.t.Fatalf("member %v: batch has a gap at %v", n.id, e.Position())
		}
		if err := e.Check(); err != nil {
			w.t.Fatal(err)
		}
	}

	for _, m := range out.Messages {
		switch b := m.Body.(type) {
		case VoteRequest, VoteReply:
			w.t.Fatalf("member %v: %T is sent early", n.id, b)
		case AppendReply:
			if !b.Rejected {
				w.t.Fatalf("member %v: an ack is sent early", n.id)
			}
		}
	}

	if rule := n.core.violatedInvariant(); rule != "" {
		w.t.Fatalf("member %v: this invariant does not hold: %s\n%+v", n.id, rule, n.core.Status())
	}

	if s := n.core.BasicStatus(); s.Role == RoleLeader {
		if was, ok := w.leaders[s.Term]; ok && was != n.id {
			w.t.Fatalf("members %v and %v both lead term %d", was, n.id, s.Term)
		}
		if _, ok := w.leaders[s.Term]; !ok {
			w.leaders[s.Term] = n.id
			w.checkLeaderCompleteness(n)
		}
	}
}

// checkLeaderCompleteness checks that a new leader holds every committed entry (thesis §3.6, figure 3.2).
func (w *world) checkLeaderCompleteness(n *node) {
	for i, e := range w.committed {
		at := Position{Index(i + 1), e.Term}
		if at.Index > n.core.log.start.Position.Index && !n.core.log.holds(at) {
			w.t.Fatalf("member %v leads term %d without the committed entry %v", n.id, n.core.hard.Term, at)
		}
	}
}

// checkLogMatching checks that two logs which agree at one position agree at all positions before it (figure 3.2).
func (w *world) checkLogMatching() {
	for i, a := range w.ids {
		for _, b := range w.ids[i+1:] {
			x, y := &w.nodes[a].core.log, &w.nodes[b].core.log
			agree := false
			low := max(x.start.Position.Index, y.start.Position.Index)
			for at := min(x.last.Index, y.last.Index); at > low; at-- {
				s, _ := x.term(at)
				t, _ := y.term(at)
				if s != t && agree {
					w.t.Fatalf("members %v and %v agree after %d, but hold terms %d and %d there", a, b, at, s, t)
				}
				agree = agree || s == t
			}
		}
	}
}

func (w *world) deliver(i int) {
	m := w.inflight[i]
	w.inflight = slices.Delete(w.inflight, i, i+1)
	n := w.nodes[m.To]
	if n == nil || !n.up || w.cut[[2]MemberID{m.From, m.To}] {
		w.tracef("%v is lost", traced{m})
		return
	}

	w.tracef("%v", traced{m})
	if err := n.core.Step(m); err != nil {
		w.t.Fatalf("member %v: %T from %v: %v", n.id, m.Body, m.From, err)
	}

	w.drain(n)
}

// settle syncs disks and delivers messages in order until nothing is left to do, then ticks, for the given number of
// ticks.
func (w *world) settle(ticks int) {
	for range ticks {
		w.runUntilIdle()
		for _, id := range w.ids {
			if n := w.nodes[id]; n.up {
				n.core.Tick()
				w.drain(n)
			}
		}
	}
	w.runUntilIdle()
}

func (w *world) runUntilIdle() {
	for rounds := 0; ; rounds++ {
		if rounds > 100_000 {
			w.t.Fatal("the cluster does not become idle")
		}

		busy := false
		for _, id := range w.ids {
			if n := w.nodes[id]; n.up && !n.hung && len(n.queue) > 0 {
				w.sync(n, len(n.queue))
				busy = true
			}
		}

		if len(w.inflight) > 0 {
			w.deliver(0)
			busy = true
		} else if len(w.streams) > 0 && !w.holdStreams {
			w.endStream(0, true)
			busy = true
		}

		if !busy {
			return
		}
	}
}

func (w *world) leader() *node {
	var best *node
	for _, id := range w.ids {
		n := w.nodes[id]
		if n.up && n.core.BasicStatus().Role == RoleLeader &&
			(best == nil || n.core.BasicStatus().Term > best.core.BasicStatus().Term) {
			best = n
		}
	}
	return best
}

func (w *world) propose(n *node, payload string) uint64 {
	w.nextRef++
	w.input(n, func(core *Core) { core.Propose([]Proposal{{Ref: w.nextRef, Payload: []byte(payload)}}) })
	return w.nextRef
}

func (w *world) read(n *node) uint64 {
	w.nextRef++
	w.minReadIndex[w.nextRef] = Index(len(w.committed))
	w.input(n, func(core *Core) { core.Read(w.nextRef) })
	return w.nextRef
}

func (w *world) change(n *node, c Change) uint64 {
	w.nextRef++
	w.input(n, func(core *Core) { core.ChangeMembership(w.nextRef, c) })
	return w.nextRef
}

// isolate cuts a member off in both directions, or reconnects it.
func (w *world) isolate(id MemberID, cut bool) {
	for _, x := range w.ids {
		w.cut[[2]MemberID{id, x}], w.cut[[2]MemberID{x, id}] = cut, cut
	}
	w.connect()
}
