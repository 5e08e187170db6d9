// Package compactor periodically compacts old revisions of the store, like etcd's automatic compaction. Only the leader
// proposes compactions, but every member samples the revision over time, so that a new leader can continue where the
// old leader stopped.
package compactor
