// Package backup takes backups (see Create). It is also the root of the packages that move data out of a cluster and
// into a new cluster. It builds on these packages, each of which imports only the packages below it:
//
//   - restore: loads a backup or a snapshot file into a new store, and replays the archived changes on top
//   - prune: deletes the backups and deltas that the retention policies no longer need
//   - check: finds damaged and missing objects
//   - catalog: lists a backup location, chooses the backup for a restore, and records the location's owner
//   - format: defines the names and contents of the stored objects
//
// The other subpackages are:
//
//   - archive: uploads a running cluster's changes every few seconds, for point-in-time recovery
//   - newcluster: creates the data directory of a new cluster's first member, from a snapshot or a surviving member
//   - etcdfile: writes and reads etcd's snapshot format, which backups use too
//   - etcdclient: connects to etcd or Raftsman as a client
//   - objectstore: stores named objects in an S3 bucket, an Azure container or a directory
//   - pipeline: runs the stages of a stream, such as reading and hashing, on separate goroutines
//
// These packages may import replication, store, disk and raft. None of them listens on a port. The packages migrate and
// convert, which take over the data of an etcd cluster, build on them.
package backup
