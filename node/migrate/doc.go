// Package migrate copies a running etcd or Raftsman cluster, called the source, into a new cluster (copy.go). It
// preserves all revisions. A migration has these steps:
//
//  1. Check the source's members (preflight.go, bypass.go).
//  2. Watch all keys from the current revision on, and spool the events to a file. An open watch needs no history, so
//     compactions on the source cannot break a long copy.
//  3. Load a snapshot with its history, and then the spooled events. A snapshot from Raftsman has no history.
//  4. Keep applying the watch events. Compare all keys with the source, one page at a time, each at the then current
//     revision. Report the source's clients that the new cluster would reject (clients.go).
//  5. On request, cut over: freeze the source, copy its last events and its leases, and finish the copy (cutover.go).
//
// The new cluster is closed before the cut-over, so it expires no leases. Leases that expire on the source arrive as
// deletions. The only change to the source is the alarm that freezes it. After a failure, Run removes that alarm, and
// the next Run starts over. If the process dies instead, Release or the next Run removes the alarm (unfreeze.go).
//
// A Raftsman source may have non-renewable leases from a recent restore. Its snapshot flags them, and kv.Loader
// preserves the flags.
package migrate
