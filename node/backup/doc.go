// Package backup is the layer that moves a cluster's data out of Raftsman and into a new cluster. The package itself
// takes backups (Create). It is built on three packages, each of which imports only the later packages:
//
//   - restore: loads a backup or a snapshot file into a new store, and replays the archive on it
//   - catalog: lists a location, chooses the backup for a restore, checks and prunes
//   - format: the names and bytes of manifests, snapshots and deltas
//
// The other packages of the layer are:
//
//   - archive: uploads the changes of a running cluster every few seconds, for a restore to any second or revision
//   - migrate: copies a running etcd into a new cluster, at the same revisions
//   - convert: reads the data directory of a stopped etcd member, so that Raftsman can start in its place
//   - newcluster: writes the data directory of a new cluster's first member, from a snapshot or from a survivor
//   - etcdfile: writes and reads etcd's snapshot file, which is also the format of a backup
//   - etcdclient: connects to etcd or Raftsman as a client
//   - objectstore: stores named objects in an S3 bucket, an Azure container or a directory
//   - pipeline: runs the stages of a stream, such as reading and hashing, on separate goroutines
//   - progress: shows the progress of a long command
//
// The layer imports replication, store, disk and raft. It listens on no port.
package backup
