package main

import "path/filepath"

// bug is a planted bug. Each has occurred in a real system.
type bug struct {
	name   string
	pieces []piece
}

// piece is a piece of source and its replacement.
type piece struct {
	file     string
	from, to string
}

// packages returns the packages that the bug changes.
func (b bug) packages() []string {
	var packages []string
	for _, p := range b.pieces {
		packages = append(packages, "./"+filepath.Dir(p.file))
	}
	return packages
}

// one returns a bug that consists of a single piece.
func one(name, file, from, to string) bug { return bug{name, []piece{{file, from, to}}} }

// planted returns the bugs that the tests must catch.
func planted() []bug {
	var all []bug
	for _, some := range [][]bug{elections(), reads(), handshakes(), permissions(), storage(), membership(), duplicates(), exposure(), more(), interactions(), aroundReplica(), planner(), recoveryBugs(), certificateBugs(), accessBugs()} {
		all = append(all, some...)
	}
	return all
}

// elections returns bugs in votes, terms and commits.
func elections() []bug {
	return []bug{
		one("a vote granted before its term is durable", "node/raft/election.go",
			"	c.sendVote(m.From, VoteReply{Pre: req.Pre, Granted: granted, Campaign: req.Campaign}, term)",
			"	c.send(m.From, VoteReply{Pre: req.Pre, Granted: granted, Campaign: req.Campaign})\n	c.out.Messages[len(c.out.Messages)-1].Term = term"),
		one("vote requests sent before their term is durable", "node/raft/election.go",
			"			c.sendVote(x.ID, req, term)",
			"			c.send(x.ID, req)\n			c.out.Messages[len(c.out.Messages)-1].Term = term"),
		one("an entry of an earlier term committed by counting replicas", "node/raft/replicate.go",
			"	if t, ok := c.log.term(reached); !ok || t != c.hard.Term {", "	if _, ok := c.log.term(reached); !ok {"),
		{"the hard state lost at restart", []piece{
			{"node/raft/core.go", "hard:     r.Hard,", "hard:     HardState{Term: log.last.Term},"},
			{"node/raft/core.go", "	c.becomeFollower(r.Hard.Term, 0, \"\")\n	return c, nil", "	c.becomeFollower(c.hard.Term, 0, \"\")\n	return c, nil"},
		}},
		one("an entry applied twice", "node/raft/core.go",
			"	c.out.Commit = c.log.slice(c.applying+1, upTo, maxCommitBytes)", "	c.out.Commit = c.log.slice(max(1, c.applying), upTo, maxCommitBytes)"),
	}
}

// aroundReplica returns bugs in what surrounds the replica: its disk, snapshots, state checksums, the batching of proposals, and leases. The
// simulator alone catches each of them (-sim-only).
func aroundReplica() []bug {
	return []bug{
		one("a store that was found damaged opened again", "node/replication/storage/storage.go",
			"	if reason != \"\" {\n		return fmt.Errorf(\"store of", "	if reason == \"-\" {\n		return fmt.Errorf(\"store of"),
		one("an intact store replaced because the log begins behind it", "node/replication/storage/storage.go",
			"applied.Index < uint64(restored.LogStart.Position.Index)", "applied.Index <= uint64(restored.LogStart.Position.Index)"),
		one("a write that found no space never retried", "node/replication/storage/space.go",
			"return s.unwritten.Load() || s.logFull.Load()", "return false"),
		one("received chunks of a snapshot forgotten", "node/replication/snapshot/receiver.go",
			"	in.held = in.reader.HeldChunks()\n	in.transfer", "	in.transfer"),
		one("snapshots sent without a bound on the rate", "node/replication/snapshot/throttle.go", "	return wait\n", "	return 0 * wait\n"),
		one("a differing state not noticed by its member", "node/raft/state_hash.go",
			"if b.Diverged && own.Index != 0 && own.Sum != b.StateHash.Sum {", "if b.Diverged && own.Index == 0 && own.Sum != b.StateHash.Sum {"),
		one("a proposal held back while nothing is in flight", "node/replication/replica/batcher.go", "r.written < r.queued ||", "r.written <= r.queued ||"),
		one("a renewal that does not extend the lease", "node/store/lease/renew.go",
			"	l.begin(t, seconds(l.TTL), le.opt.CheckpointInterval)\n	if l.Rem", "	l.begin(t, l.expiry-t, le.opt.CheckpointInterval)\n	if l.Rem"),
	}
}

// reads returns bugs in linearizable reads.
func reads() []bug {
	return []bug{
		one("a read context reused after a leader change", "node/replication/replica/reads.go",
			"	r.refused = append(r.refused, r.rounds[ref].barriers...)\n	delete(r.rounds, ref)\n",
			"	r.refused = append(r.refused, r.rounds[ref].barriers...)\n	delete(r.rounds, ref)\n	if len(r.rounds) == 0 {\n		r.next = ref\n	}\n"),
		one("ReadIndex before the term's no-op", "node/raft/read.go",
			"	if len(c.newReads) == 0 || c.commit < c.noop {", "	if len(c.newReads) == 0 {"),
	}
}

// storage returns bugs in the log, and in the order of writes to log and store.
func storage() []bug {
	return []bug{
		one("a directory entry not synced", "node/disk/wal/write.go",
			"	if err := l.fs.SyncDir(l.dir); err != nil {\n		return fmt.Errorf(\"sync the directory after",
			"	if err := error(nil); err != nil {\n		return fmt.Errorf(\"sync the directory after"),
		one("a torn record accepted", "node/disk/wal/segment.go",
			"			return h, nil, from, false", "			return h, records, 0, true"),
		one("a damaged record treated as the end of the log", "node/disk/wal/replay.go",
			"	case !proven:\n		return true, r.findEnd(bad)", "	case !proven || err == nil:\n		return true, r.findEnd(bad)"),
		{"the log truncated beyond what is durable in the store", []piece{
			{"node/store/kv/store.go", "	m, err := readMeta(p.gen.db.NewDurableIter)", "	m, err := readMeta(p.gen.db.NewIter)"},
			{"node/store/kv/store.go", "	return p.gen.db.Flush()\n}\n\n// Size", "	return nil\n}\n\n// Size"},
		}},
		one("an entry applied before it is durable in the local log", "node/raft/repair.go",
			"	upTo := min(c.commit, c.writer.durable)\n	for", "	upTo := c.commit\n	for"),
	}
}

// membership returns bugs in which members count.
func membership() []bug {
	return []bug{
		one("a claim confirmed by one peer", "node/replication/transport/poll.go", "if isQuorum(voters, yes) {", "if len(yes) > 0 {"),
		one("a removal confirmed from an older membership", "node/raft/claim.go", "c.log.configUpTo(c.commit).index >= q.Index", "c.commit > 0"),
		one("a joint commit with a majority in one half only", "node/raft/quorum/quorum.go",
			"	return min(in, reached(j.Outgoing, value))", "	return in"),
		one("a removed member still counted", "node/raft/types.go",
			"		if x.Suffrage == SuffrageVoter || x.Suffrage == SuffrageIncoming {", "		if x.Suffrage != SuffrageLearner {"),
		one("an acknowledgement beyond a lost entry", "node/raft/replicate.go",
			"AppendReply{Match: c.ackLimit(max(last, c.commit))}", "AppendReply{Match: max(last, c.commit)}"),
		one("an acknowledgement beyond the durable entries", "node/raft/log_writer.go",
			"w.durable = max(w.durable, b.last)", "w.durable = max(w.durable, w.submitted)"),
	}
}

// duplicates returns bugs in handling duplicate, late or incomplete data.
func duplicates() []bug {
	return []bug{
		one("a duplicate forwarded command applied", "node/store/kv/dedup.go",
			"	if w.bits[word]&bit != 0 {\n		return false\n	}", "	if w.bits[word]&bit != 0 {\n		return true\n	}"),
		one("requests forwarded from outside the membership", "node/replication/transport/requests.go",
			"	return p != nil && p.isMember", "	return p != nil"),
		one("a message of an earlier boot accepted", "node/raft/step.go",
			"	if m.ToBoot != 0 && m.ToBoot != c.cfg.Boot {", "	if m.ToBoot > c.cfg.Boot {"),
		one("a snapshot installed without an atomic switch", "node/store/kv/generation.go",
			"	if err := s.opts.Engine.SetCurrent(i.gen.number); err != nil {", "	if err := error(nil); err != nil {"),
	}
}

// more returns further bugs of these kinds.
func more() []bug {
	return []bug{
		one("an election won in one half only", "node/raft/quorum/quorum.go",
			"	return Reached(j, func(id ID) Outcome {", "	return Reached(Joint[ID]{Incoming: j.Incoming}, func(id ID) Outcome {"),
		one("a leader that has removed itself counts as every voter", "node/raft/replicate.go",
			"	reached := quorum.Reached(c.voters, func(id MemberID) Index {\n		if id == c.cfg.ID {\n			return c.writer.durable\n		}",
			"	reached := quorum.Reached(c.voters, func(id MemberID) Index {\n		if !c.voters.Has(c.cfg.ID) || id == c.cfg.ID {\n			return c.writer.durable\n		}"),
		one("two leaders elected because a member votes twice", "node/raft/election.go",
			"	granted := upToDate && (c.hard.Vote == m.From || (c.hard.Vote == 0 && c.leader == 0))", "	granted := upToDate"),
		one("a stream that the client has reset stays charged", "node/server/admission/grpcmeter/conn.go",
			"		defer c.mu.Unlock()\n		c.endLocked(f.stream)", "		defer c.mu.Unlock()"),
		one("a vote for a candidate with an outdated log", "node/raft/election.go",
			"	upToDate := req.Last.AtLeast(c.log.last)", "	upToDate := true"),
		one("a vote in a known term not made durable", "node/raft/core.go",
			"	changed := hard.Term != w.submittedHard.Term || hard.Vote != w.submittedHard.Vote", "	changed := hard.Term != w.submittedHard.Term"),
		one("a ReadIndex number reused within one term", "node/raft/read.go",
			"	c.readSeq++\n", "	c.readSeq = 1\n"),
		one("a read served before its index is applied", "node/replication/replica/reads.go",
			"return b.index <= applied }", "return b.index <= applied+2 }"),
		one("a follower's acknowledgement before its sync", "node/replication/replica/pump.go",
			"		r.write(out.Persist, out.MessagesAfterPersist)\n", "		r.send(out.MessagesAfterPersist)\n		r.write(out.Persist, nil)\n"),
		one("the log restarted before the store has switched to a snapshot", "node/replication/replica/pump.go",
			"	if r.switching() {\n		r.received.held = append(r.received.held, heldBatch{b, delayed})\n		return\n	}", "	if r.switching() && len(r.received.held) > 1<<30 {\n		return\n	}"),
	}
}

// interactions returns bugs where log, store and core interact: each package by itself is right.
func interactions() []bug {
	return []bug{
		one("the vote lost when the log restarts at the store's position", "node/replication/replica/replica.go",
			"	if found.Hard.Term < at.Term {", "	if found.Hard.Term <= at.Term {"),
		one("the log restarted before the store receives the snapshot", "node/replication/replica/pump.go",
			"		r.install(out.Install)\n		r.write(out.Persist, out.MessagesAfterPersist)\n", "		r.write(out.Persist, out.MessagesAfterPersist)\n		r.install(out.Install)\n"),
		one("entries queued for the log treated as written", "node/replication/replica/replica.go",
			"		r.core.Persisted(w.Seq)", "		r.core.Persisted(max(w.Seq, r.queued))"),
		one("the log truncated before its queued entries are written", "node/replication/replica/repair.go",
			"!r.compacting && r.written >= k.after {", "!r.compacting {"),
		one("answers dropped that waited for the switch to a snapshot", "node/replication/replica/pump.go",
			"		r.queue(h.batch, h.delayed)\n	}\n\n	if snapshot.keepLog", "		r.queue(h.batch, nil)\n	}\n\n	if snapshot.keepLog"),
		one("writes that waited for the switch to a snapshot reordered", "node/replication/replica/pump.go",
			"	for _, h := range snapshot.held {\n		r.queue(h.batch, h.delayed)\n	}", "	for i := range snapshot.held {\n		h := snapshot.held[len(snapshot.held)-1-i]\n		r.queue(h.batch, h.delayed)\n	}"),
	}
}
