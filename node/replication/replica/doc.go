// Package replica connects one member's Raft core with its log and its store, and defines the order of their effects.
//
// A Replica has one owner. The owner passes every input to a method and then calls Pump, which starts the effects that
// the core returns. Pump never waits for a disk or a peer. Two parts run beside it: the Writer makes all batches
// durable that were queued since its last iteration, and the Applier applies all entries that were committed since its
// last iteration in one store batch. Both report back with inputs for the Replica. The environment decides when they
// run: goroutines in package runner, a seeded schedule in the simulator. The package reads no clock and draws no random
// numbers.
//
// The order of effects:
//
//	Messages                sent at once: they do not depend on the disk
//	batch                   given to the Writer together with MessagesAfterPersist, which are sent once it is durable
//	received snapshot       the Applier switches the store first; then the log restarts at the snapshot, or it is kept
//	                        and compacted there
//	committed entries       given to the Applier, in order, each once
//	reads                   answered once the store has applied their index
//
// # Batching of proposals
//
// A leader holds new proposals back while its Writer is busy, so that they share one append to each peer and one fsync
// (batcher.go). With 256 clients, puts reached 1.22 times the rate at 0.79 of the CPU time and 0.66 of the p99, and the
// leader sent 0.04 messages per put instead of 0.8. These figures include two smaller changes: one
// acknowledgement for each fsync, and fewer forced flushes of the store.
//
// Safety does not depend on batching. To remove it, let Replica.Propose and Replica.Receive call the core directly, and
// delete proposalBatcher.
package replica
