// Package raft implements the Raft consensus protocol for one member, as a deterministic state machine called Core.
//
// Tick advances time by one tick, and Step handles one message from a peer. Take returns the pending work, which
// package replica carries out. Every other input has its own method: client requests, and results from the log writer,
// the applier and the transport. The package starts no goroutines, performs no IO and reads no clock. Its only source
// of randomness is Config.Rand, so the same inputs in the same order always produce the same outputs.
//
// # From the paper to this code
//
// In the Raft paper, a server writes to its disk and then replies. The core never blocks. It updates its state in
// memory, returns the write from Take, and is notified later that the write is durable. A client write proceeds as
// follows:
//
//	member    input              output of the next Take
//	leader    Propose            Persist: entry 7    Messages: Append of 7
//	follower  Step(Append)       Persist: entry 7    MessagesAfterPersist: AppendReply for 7
//	leader    Persisted          nothing: 7 is on one disk of three, as far as the leader knows
//	leader    Step(AppendReply)  Commit: entry 7     Messages: the new commit index
//
// Comments cite the thesis (Ongaro, "Consensus: Bridging Theory and Practice", 2014), which extends the paper. Its §3.3
// to §3.6 are the paper's §5.1 to §5.4, and its chapters 4 to 6 extend the paper's §6 to §8. divergence.md lists where
// the code differs from it. Some names differ too:
//
//	member, store       server, state machine
//	membership          configuration; the one "in force" is the newest in the log, committed or not
//	suffrage            whether a member is a learner, a voter, or a voter in one half of a joint membership
//	hard state          currentTerm and votedFor, with a hint of commitIndex
//	Append, Heartbeat   AppendEntries; an ack is an AppendReply that reports success
//	match, next         matchIndex, nextIndex
//	7@3                 the entry with index 7 and term 3
//	incarnation         one run of a member on its data directory, identified by an increasing number
//	ref                 a request ID that the caller uses to match a result to its request
//
// # Reading order
//
//	types.go, message.go                          the vocabulary, also of the log and the transport; begin with Output
//	core.go, step.go                              the state, Tick, Take and Step
//	election.go                                   pre-votes and votes (§3.4, §3.6.1, §9.6)
//	replicate.go, progress.go, commit_notify.go   replication and the commit rule (§3.5, §3.6.2)
//	log.go, log_writer.go                         the log in memory, and how much of it is durable
//	read.go                                       linearizable reads (§6.4)
//	membership.go, transfer.go, install.go        membership changes (§4.3), transfers (§3.10), snapshots (chapter 5)
//
// The remaining mechanisms go beyond the thesis and can be skipped at first:
//
//	failover.go           reacts when the leader's process exits
//	placement.go          moves leadership from a slow leader to a clearly faster member
//	disk_space.go         handles a disk that fills up
//	repair.go             handles a disk that loses data
//	state_hash.go         detects stores that diverge
//	assignment.go         decides which data directory gets the ID of a member that was added before it started
//	check.go, report.go   guard against false information from a peer
//
// The scripts in testdata/stories show the protocol message by message; begin with election and old-term. The Example
// is the smallest program that runs three cores.
//
// # Invariants
//
// Each invariant names the function whose comment explains what would go wrong without it.
//   - A member votes for one candidate in a term (decideVote), and the vote is durable before it is sent (sendVote).
//   - A member votes only for a log that is at least as up to date as its own (handleVoteRequest).
//   - A copy of an entry counts only when it is durable, on a follower (handleAppend) and on the leader (maybeCommit).
//   - A leader commits by counting copies only for entries of its own term (maybeCommit).
//   - A follower commits only entries that are known to match the leader's log (handleAppend, heartbeat).
//   - An entry is applied only when it is committed and durable on this member (applyLimit, in repair.go).
//   - A read is granted only after a quorum was in the leader's term after the read began (startReadRound,
//     confirmsItself).
//   - Voters change only through a joint membership, one change at a time (ChangeMembership, planChange).
//
// No invariant depends on timing (§3.9). Timeouts and size limits affect only availability, speed and memory. Where a
// comment gives only the purpose of such a limit, the exact value is not critical. rules/rules.go states all safety
// rules independently of this code, and the randomized tests check every step against those rules. invariants_test.go
// lists the relations between the fields of Core.
package raft
