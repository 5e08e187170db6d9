// Package raft is the Raft consensus core of one member, a deterministic state machine.
//
// Tick advances time by one tick. Step handles one message of a peer. Take returns the work that is to be done now. The
// other inputs have a method each: requests of this member's clients, and results of its log writer, its applier and
// the transport. The package starts no goroutine, performs no IO and reads no clock. Its only source of random numbers
// is Config.Rand. So the same inputs in the same order give the same outputs.
//
// The package also defines the types that the log and the transport use: indexes, terms, member IDs, memberships,
// entries with their encoding, and messages. Differences from the Raft thesis (Ongaro, "Consensus: Bridging Theory and
// Practice", 2014) are listed in divergence.md.
//
// Some names differ from the thesis. A boot is one run of a member's process. Suffrage is the role of a member in
// the membership: learner, voter, or voter in one half of a joint configuration. Messages are sent at once,
// MessagesAfterPersist after the hard state and the entries that they depend on are durable.
package raft
