// Package compactor compacts old revisions of the store while this member leads, like etcd's automatic compaction.
// Every member records its revisions, so that a new leader continues where the old one stopped.
package compactor
