// Package replication turns the consensus core, the log and the store into a replicated log:
//
//	replica     the order of the effects of one core on log and store; no goroutine, no clock
//	runner      the goroutines around a replica; offers Propose, Barrier and Status to the layers above
//	storage     opens, checks and repairs log and store, and watches free space; ondisk does so on a real disk
//	repair      finds damage in a running store, and decides when the member replaces that store
//	transport   the connections between members, their handshake and their frames
//	snapshot    the transfer of a member's state to another member, with resume and a rate limit
//	membership  bootstraps a cluster, changes its members, and has a quorum confirm what a peer reports
//	activity    records elections, membership changes and traces of entries, for the live page
//	handover    a listener for connections that another part has accepted
//	wait        sleeps for a duration, or waits for a notification
//
// They import the layers store, disk and raft, and nothing of backup or server. Start reading at package replica.
package replication
