// Package concurrency implements etcd's Lock and Election services. The services have no state of their own. A lock or
// an election is a queue of ordinary keys, one per lease, and the oldest key holds the lock or is the leader.
//
//	key      created at
//	job/1f   revision 5    holds the lock "job"
//	job/3    revision 8    watches job/1f
//	job/2    revision 9    watches job/3
//
// A waiting call watches only its predecessor and its own key, so releasing a lock wakes a single call. The call scans
// the queue once after it has joined, and again each time it wakes. The rescan is necessary: if lease 3 expires, job/2
// wakes although job/1f still holds the lock. The transactions touch only single keys, so the other members never have
// to scan the queue.
package concurrency
