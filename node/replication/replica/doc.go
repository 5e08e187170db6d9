// Package replica connects one member's Raft core with its log and its store, and defines the order of their effects.
// Read the doc of package raft first: it explains the terms, and the references to the thesis.
//
// A Replica has one owner, the member's main loop. The owner passes every input to a method and then calls Pump, which
// starts the effects that the core returns. Pump never waits for a disk or a peer: a slow fsync would hold up
// heartbeats and cause an election. Two parts run beside it, and report back through the owner:
//
//	Pump -> Writer.Run    one fsync for all queued batches     -> MessagesAfterPersist are sent; HandleWritten
//	Pump -> Applier.Run   one store batch for many entries     -> proposals get their results; HandleApplied
//
// The environment decides when they run: goroutines in package runner, a seeded schedule in the simulator. The package
// reads no clock and draws no random numbers.
//
// # Reading order
//
//	pump.go, env.go                     the order of effects, and what the environment provides
//	writer.go, applier.go               the two parts that wait for the disk
//	proposal_tracker.go, batcher.go     a write, from its registration to its outcome
//	reads.go, revocations.go            a linearizable read; what the renewal of a lease must know
//	replica.go                          the inputs, and the start after a crash
//	log_compaction.go, disk_space.go    how much of the log is kept
//	repair.go, check.go                 damaged disks, and invalid messages
//
// # Invariants
//
// The comment at the name in parentheses explains what goes wrong otherwise.
//   - Votes and acks are sent only after all batches up to their own are durable (Replica.Pump, Writer.Run).
//   - The log drops applied entries only when the store has made their effects durable (Env.CompactLog).
//   - The store switches to a snapshot before the log restarts there (Replica.write).
//   - A command takes effect at most once, however often it is sent (Proposal).
//   - A client learns that a command had no effect only if no copy of it can be applied (proposalTracker.due).
//   - A read uses a round that began after it (readRounds), and waits for the store (readRounds.serve).
//
// # Batching of proposals
//
// A leader holds new proposals back while its Writer is busy, so that they share one append to each peer and one fsync
// (batcher.go). With 256 clients, puts reached 1.22 times the rate at 0.79 of the CPU time and 0.66 of the p99, and the
// leader sent 0.04 messages per put instead of 0.8. These figures include two smaller changes: one acknowledgement for
// each fsync, and fewer forced flushes of the store.
//
// Safety does not depend on batching. To remove it, let Replica.Propose and Replica.Receive call the core directly, and
// delete proposalBatcher.
package replica
