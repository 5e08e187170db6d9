// Package replica connects one member's Raft core to its write-ahead log and its store, and defines the order in which
// their side effects happen. Read the documentation of package raft first. It explains the terms, and the references to
// the Raft thesis.
//
// A Replica has a single owner, the member's main loop. The owner passes each input to a method and then calls Pump,
// which starts the work that the core has produced. Pump never waits for a disk or a peer, because a slow fsync would
// delay heartbeats and cause an election. The disk work is done by two workers, which report back through the owner:
//
//	Pump -> Writer.Run    one fsync for all queued batches     -> MessagesAfterPersist are sent; HandleWritten
//	Pump -> Applier.Run   one store batch for many entries     -> proposals get their results; HandleApplied
//
// The environment decides when the workers run. Package runner uses goroutines, and the simulator uses a seeded
// schedule. This package never reads a clock or generates random numbers.
//
// # Reading order
//
//	pump.go, env.go                     the order of side effects, and the interface to the environment
//	writer.go, applier.go               the two workers that wait for the disk
//	proposal_tracker.go, batcher.go     the path of a write, from its registration to its outcome
//	reads.go, revocations.go            linearizable reads, and pending revocations for lease renewals
//	replica.go                          the inputs, and recovery after a crash
//	log_compaction.go, disk_space.go    log retention
//	pending_compaction.go               the log compaction after a store was rebuilt
//	check.go                            invalid messages
//
// # Invariants
//
// The comment on each name in parentheses explains what would go wrong otherwise.
//   - A vote or an ack is sent only after all batches up to its own are durable (Replica.Pump, Writer.Run).
//   - The log drops applied entries only after the store has made their effects durable (Env.CompactLog).
//   - The store switches to a snapshot before the log is reset to the snapshot's position (Replica.write).
//   - A command takes effect at most once, however often it is sent (Proposal).
//   - A command is reported as having had no effect only if no copy of it can be applied (proposalTracker.due).
//   - A read uses a round that started after the read arrived (readRounds), and waits for the store (readRounds.serve).
//
// # Batching of proposals
//
// A leader holds back new proposals while its Writer is busy, so that they share one append to each peer and one fsync
// (batcher.go). With 256 clients, this raised put throughput by 22%, and reduced CPU time by 21% and p99 latency by
// 34%. The leader sent 0.04 messages per put instead of 0.8. These figures include two smaller optimizations: one ack
// per fsync, and fewer forced store flushes.
//
// Safety does not depend on batching. To remove it, make Replica.Propose and Replica.Receive call the core directly,
// and delete proposalBatcher.
package replica
