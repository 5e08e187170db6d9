// Package format defines the objects in a backup location: their names, contents, encryption and signatures. It encodes
// and decodes one object at a time, and never contacts an object store. Package catalog explains how the objects form
// histories and branches.
//
// There are two kinds of data. A backup is a full copy of the store at one revision, and consists of a snapshot and a
// manifest. The archive is a continuous record of all changes, and consists of deltas. A delta is one object that holds
// the changes in a range of revisions.
//
// # Layout
//
// A repository is a bucket prefix or a directory (see package objectstore). Several clusters can share a repository:
//
//	CLUSTER/backups/NAME.json        Manifest
//	CLUSTER/data/NAME-RANDOM.db.zst  the backup's snapshot, in etcd's format (package etcdfile)
//	CLUSTER/data/NAME-RANDOM.db.zst-deleting.tmp0
//	                                 an empty tombstone, while the backup is being deleted (package prune)
//	CLUSTER/archive/BRANCH-FIRST-LAST-FROM-UNTIL-FIELDS.vVERSION.delta
//	                                 a delta of the archive
//	owners/NUMBER.json               Ownership, sealed like a manifest; the highest number is in force
//	owners/probe                     an object without meaning, which tests conditional writes
//
// CLUSTER is the cluster ID. Snapshots and deltas are compressed with zstd. If they are also encrypted with age, their
// names end with ".age". Manifests are not encrypted.
//
// A backup exists as soon as its manifest exists. The manifest is written last, and only if it does not exist yet. No
// object is ever overwritten, and there is no index: readers find the backups by listing the location. The last field
// of a manifest is the seal, which is on a separate line. The seal contains the SHA-256 and the signature of all
// preceding bytes. The manifest of a verified backup also records which periods of the archive are proven or damaged
// (see Proof).
//
// # Archive
//
// A delta holds all events of the revisions FIRST to LAST. If FIRST is LAST+1, it holds no events. A delta also holds
// marks. A Mark records which revision was current at a given second, so that a restore can convert a time to a
// revision. FROM and UNTIL are the Unix times of the earliest and the latest mark, or 0 if the delta has no marks.
// FIELDS is the URL-safe base64 encoding of the following bytes, with big-endian numbers:
//
//	8   digest of the history before FIRST (see Digest)
//	8   digest of the history at LAST
//	8   version of the users and roles at the end of the delta (auth.State.Version)
//	4   checksum of the encryption recipients
//	4   uncompressed size of the events, capped at 2^32-1
//	4   size of the object
//	4   prefix of the SHA-256 of the preceding delta; 0 if the writer did not continue a delta
//	16  prefix of the object's SHA-256
//	64  signature of the cluster ID and the rest of the name; omitted if there is no signing key
//
// Because the name contains all of this, a listing is enough to plan a restore and to reject forged objects. The
// content of a delta is:
//
//	"raftsman-archive 2\n"
//	the digest at each revision (8 bytes each), so that a backup can be matched without a private key
//	compressed and optionally encrypted: DeltaHeader as one line of JSON, then the events (etcdfile.WriteEvent)
//
// Deltas can overlap after a leader change, and a replay skips the revisions that it has already applied. If the
// archive has a gap, the deltas after the gap can only be replayed on a backup that was taken after the gap.
//
// # Versions
//
// Each manifest and each delta records the cluster version of its data (see package version), and uses the layout of
// that version. The writer's release does not matter, so the previous release can read every object until an upgrade is
// finalized. A reader accepts all versions up to its own, even if one archive contains several versions.
//
// Early builds of release 0.2.0 used the extension ".seg" for deltas (see segment.go), and wrote snapshots with another
// order of the buckets (see package etcdfile). Both forms remain readable, also in a location that mixes them with the
// current forms.
//
// A reader must be able to distinguish an object that a later release wrote from a damaged object. Therefore no version
// may change the manifest's path, seal or clusterVersion field, or the directory and name suffix of deltas. Nor may it
// store a file directly in the cluster's directory. An object
// whose checksum matches, but that cannot be decoded, is reported with ErrUnknownFormat and never as damaged. The same
// applies to a name that cannot be decoded, unless it is known to be harmless (see IsStray).
//
// # Signatures
//
// Signatures use Ed25519 (RFC 8032). The signed message is "raftsman manifest\n" or "raftsman delta\n", followed by the
// bytes to sign. If a repository is configured with keys, it ignores every manifest and delta that is not signed by one
// of those keys.
package format
