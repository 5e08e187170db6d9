// Package format defines the objects at a backup location: their names, contents, encryption and signatures. It encodes
// and decodes one object at a time, and sends no request to an object store. Package catalog explains how the objects
// form histories and branches.
//
// # Layout
//
// A repository is a location of package objectstore. Several clusters can share one:
//
//	CLUSTER/backups/NAME.json        Manifest
//	CLUSTER/data/NAME-RANDOM.db.zst  the snapshot that the manifest names, in etcd's format (package etcdfile)
//	CLUSTER/archive/BRANCH-FIRST-LAST-FROM-UNTIL-FIELDS.vVERSION.delta
//	                                 a delta of the archive
//
// CLUSTER is the cluster ID. Snapshots and deltas are compressed with zstd. If they are then encrypted with age,
// their names end with ".age". Manifests are not encrypted.
//
// A backup exists when its manifest does. The manifest is written last, and only if it is absent. No object is ever
// replaced, and there is no index: a listing is the list of backups. The last field of a manifest is its seal, on a
// line of its own. It has the SHA-256 of all preceding bytes, and their signature.
//
// # Archive
//
// A delta holds all events of the revisions FIRST to LAST, and none if FIRST is LAST+1. Its marks are within the
// seconds FROM to UNTIL since 1970; both are 0 without marks. FIELDS is URL-safe base64 of the following. Numbers are
// big-endian.
//
//	8   digest before FIRST
//	8   digest at LAST
//	8   version of the users and roles at the end (auth.State.Version)
//	4   checksum of the recipients
//	4   size of the events without compression, or 2^32-1 if it is larger
//	4   size of the object
//	4   beginning of the SHA-256 of the delta that the writer has continued; 0 if it began anew
//	16  beginning of the object's SHA-256
//	64  signature of the cluster ID and of everything before it; missing without a signing key
//
// So a listing is enough to find a route, and to reject forged objects. The content is
//
//	"raftsman-archive 2\n"
//	the digest at each revision (8), which places a backup within the delta without a private key
//	compressed and perhaps encrypted: DeltaHeader as one line of JSON, and the events (etcdfile.WriteEvent)
//
// Deltas overlap after a change of leader, and a replay skips what it already has. After a gap only a later backup
// can be continued. A Mark says which revision was current at a second, and turns a time into a revision.
//
// # Versions
//
// Each manifest and each delta has the cluster version of its data (package version), and the layout of that version.
// The release of the writer does not matter: until an upgrade is finalized, the previous release can read every object.
// A reader accepts all versions from the first one up to its own, also mixed in one archive.
//
// To tell the object of a later release from damage, a reader relies on the following, which no version may change:
// the path of a manifest, its seal, its field clusterVersion, and the directory and the end of a delta's name.
//
// # Signatures
//
// Signatures are Ed25519 (RFC 8032). The message is "raftsman manifest\n" or "raftsman delta\n", followed by the
// signed bytes. A repository that has keys ignores every manifest and delta that none of them has signed.
package format
