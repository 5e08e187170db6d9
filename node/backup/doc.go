// Package backup is the layer that moves a cluster's data out of Raftsman and into a new cluster. The package itself
// creates, verifies, prunes and restores backups, and defines what is stored at their location. Below it are:
//
//   - archive: uploads the changes of a running cluster every few seconds, for a restore to any second or revision
//   - migrate: copies a running etcd into a new cluster, at the same revisions
//   - newcluster: writes the data directory of a new cluster's first member, from a snapshot or from a survivor
//   - etcdfile: writes and reads etcd's snapshot file, which is also the format of a backup
//   - etcdclient: connects to etcd or Raftsman as a client
//   - objectstore: stores named objects in an S3 bucket or in a directory
//
// The layer imports replication, store, disk and raft. It listens on no port.
//
// # Layout (version 1)
//
// A repository is a location of package objectstore. Several clusters can share one:
//
//	CLUSTER/backups/NAME.json        Manifest
//	CLUSTER/data/NAME-RANDOM.db.zst  the snapshot that the manifest names, in etcd's format (package etcdfile)
//	CLUSTER/archive/FIRST-LAST-FROM-UNTIL-RECIPIENTS-SUM.zst
//	                                 a segment of the archive
//
// CLUSTER is the cluster ID, so revisions are unique below it: a restore and a recovery create a new ID. Snapshots and
// segments are compressed with zstd. If they are then encrypted with age, their names end with ".age". Manifests are
// not encrypted.
//
// A backup exists when its manifest does. The manifest is written last, and only if it is absent. No object is ever
// replaced, and there is no index: a listing is the list of backups.
//
// # Archive
//
// A segment holds all events of the revisions FIRST to LAST, and none if FIRST is LAST+1. Its marks cover the seconds
// FROM to UNTIL since 1970; both are 0 without marks. RECIPIENTS is a checksum of the public keys, and SUM the first 8
// bytes of the object's SHA-256. Its content is
//
//	"raftsman-archive 1\n"
//	SegmentHeader as one line of JSON
//	the events, as etcdfile.WriteEvent writes them
//
// Segments overlap after a change of leader, and a replay skips what it already has. After a gap only a later backup
// can be continued. A Mark says which revision was current at a second, and turns a time into a revision.
package backup
