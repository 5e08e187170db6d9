// Package concurrency serves etcd's Lock and Election services. They have no state of their own: a lock or an election
// is a queue of ordinary keys, one for each lease, and the oldest key holds the lock or leads.
//
//	key      created at
//	job/1f   revision 5    holds the lock "job"
//	job/3    revision 8    watches job/1f
//	job/2    revision 9    watches job/3
//
// A call watches only its predecessor and its own key, so a release wakes one call. It scans the queue once after it
// has joined, and once each time that it wakes. That second scan is necessary: if lease 3 expires, job/2 wakes although
// job/1f still holds the lock. The transactions touch only single keys, so no other member scans the queue.
package concurrency
