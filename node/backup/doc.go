// Package backup is the layer that moves a cluster's data out of Raftsman and into a new cluster. The package itself
// creates, checks, prunes and restores backups, and defines what is stored at their location. Below it are:
//
//   - archive: uploads the changes of a running cluster every few seconds, for a restore to any second or revision
//   - migrate: copies a running etcd into a new cluster, at the same revisions
//   - newcluster: writes the data directory of a new cluster's first member, from a snapshot or from a survivor
//   - etcdfile: writes and reads etcd's snapshot file, which is also the format of a backup
//   - etcdclient: connects to etcd or Raftsman as a client
//   - objectstore: stores named objects in an S3 bucket or in a directory
//   - progress: shows the progress of a long command
//
// The layer imports replication, store, disk and raft. It listens on no port.
//
// # Histories, branches and lines
//
// A revision does not identify a state: after a rollback of all its volumes, a cluster uses the same revisions for
// other writes. A Position does. It is a revision with a Digest of all writes up to it. A backup names its position,
// and a segment of the archive those that it leads from and to. A replay joins two objects only where their positions
// are equal, so it cannot mix two histories.
//
// The objects of one history form a Branch. A writer continues the cluster's newest branch if the end of that branch is
// part of its own history. Otherwise it begins the branch with the next number (Catalog.Place). A restored or recovered
// cluster has a new ID, and its backups name the clusters that it came from. All these clusters form a line.
//
// The first backup of a branch records where the other branches of its line have ended. It replaces those that have not
// grown since. The newest state of a line is the end of the only branch that is not replaced. No clock decides that. If
// there are several such branches, two clusters ran at the same time, and a person must choose.
//
// # Layout (version 3)
//
// A repository is a location of package objectstore. Several clusters can share one:
//
//	CLUSTER/backups/NAME.json        Manifest
//	CLUSTER/data/NAME-RANDOM.db.zst  the snapshot that the manifest names, in etcd's format (package etcdfile)
//	CLUSTER/archive/BRANCH-FIRST-LAST-FROM-UNTIL-FIELDS.seg
//	                                 a segment of the archive
//
// CLUSTER is the cluster ID. Snapshots and segments are compressed with zstd. If they are then encrypted with age,
// their names end with ".age". Manifests are not encrypted.
//
// A backup exists when its manifest does. The manifest is written last, and only if it is absent. No object is ever
// replaced, and there is no index: a listing is the list of backups. The last field of a manifest is its seal, on a
// line of its own. It has the SHA-256 of all preceding bytes, and their signature.
//
// # Archive
//
// A segment holds all events of the revisions FIRST to LAST, and none if FIRST is LAST+1. Its marks are within the
// seconds FROM to UNTIL since 1970; both are 0 without marks. FIELDS is URL-safe base64 of the following. Numbers are
// big-endian.
//
//	8   digest before FIRST
//	8   digest at LAST
//	8   version of the users and roles at the end (auth.State.Version)
//	4   checksum of the recipients
//	4   size of the object
//	4   beginning of the SHA-256 of the segment that the writer has continued; 0 if it began anew
//	16  beginning of the object's SHA-256
//	64  signature of the cluster ID and of everything before it; missing without a signing key
//
// So a listing is enough to find a route, and to reject forged objects. The content is
//
//	"raftsman-archive 2\n"
//	the digest at each revision (8), which places a backup within the segment without a private key
//	compressed and perhaps encrypted: SegmentHeader as one line of JSON, and the events (etcdfile.WriteEvent)
//
// Segments overlap after a change of leader, and a replay skips what it already has. After a gap only a later backup
// can be continued. A Mark says which revision was current at a second, and turns a time into a revision.
//
// # Signatures
//
// Signatures are Ed25519 (RFC 8032). The message is "raftsman manifest\n" or "raftsman segment\n", followed by the
// signed bytes. A repository that has keys ignores every manifest and segment that none of them has signed.
package backup
