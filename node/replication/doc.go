// Package replication combines the Raft core, the write-ahead log and the store into a replicated state machine. Its
// subpackages are:
//
//	replica     applies the Raft core's output to the log and the store in order, without goroutines or a clock
//	runner      runs a replica on goroutines, and offers Propose, Barrier and Status to the layers above
//	storage     opens, checks and repairs the log and the store, and monitors free space
//	repair      finds damage in a running store, and decides when the member replaces that store
//	transport   connects the members, and defines the handshake and the wire format
//	clustertime derives one time from the members' wall clocks
//	snapshot    transfers a member's state to another member, resumably and with a rate limit
//	membership  changes the members of a cluster, and has a quorum confirm a peer's reports
//	upgrade     records the versions that the members support, and finalizes upgrades
//	survey      asks other members to describe their state, without needing a leader
//	splitbrain  detects other clusters, and stops or isolates a member that is on the wrong side
//	bootstrap   creates or joins a cluster if there is no operator, and opens a new cluster to clients
//	activity    records elections, membership changes and entry traces for the live status page
//	handover    provides a net.Listener for connections that were accepted elsewhere
//
// These packages import the store, disk and raft layers, but not backup or server. Of the five packages from membership
// to bootstrap, each imports only those that are listed before it. Start reading at package replica.
package replication
