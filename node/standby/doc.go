// Package standby keeps a cluster a copy of another cluster, the source, and promotes it.
//
// A standby is an ordinary cluster that is closed to clients. Its leader reads the source's archive, and proposes the
// changes at their own revisions through the Raft log (see kv.Standby). Everything that a new leader needs is in the
// store, so scaling, rollouts, repairs and leader changes need no special case. The source is whichever cluster owns
// the backup location, and the two clusters share nothing but that location.
//
//	service.go   runs on every member: requests, the status, and the leader's loop
//	writer.go    turns backups and events into log entries; package migrate uses it for a live source
//	source.go    opens the location, and lists what the source has stored
//	follow.go    replays deltas
//	load.go      decides when the archive does not continue the store, and loads a backup then
//	access.go    holds the operator's users until the promotion
//	promote.go   decides when a requested promotion may happen, and carries it out
//
// A store's position is its revision together with its history sum. A standby takes over the source's sum with a
// backup, and advances it with each event. It applies a delta only if the delta has the same position, so each step
// proves that the archive continues the data. A former owner has the same position as its successor had when it was
// promoted, so it follows without loading anything.
//
// Package archive ends the owner's archive in a planned switchover, and catalog/handover.go explains why at most one
// cluster then serves clients.
package standby
