package format

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"regexp"
	"slices"
	"time"

	"raftsman.dev/node/backup/etcdfile"
	"raftsman.dev/node/version"
)

// MaxManifestBytes is the maximum size of a manifest, and MaxReplaced is the maximum number of entries in
// Manifest.Replaces.
const (
	MaxManifestBytes = 256 << 10
	MaxReplaced      = 512
)

// MaxAncestors is the maximum length of Manifest.Ancestors, which takes 48 KiB. Without a limit, the list would grow
// with each restore until the manifest became too large. A cluster that drops off the list remains part of the lineage
// for as long as backups of its successors exist.
const MaxAncestors = 2048

var namePattern = regexp.MustCompile(`^[a-zA-Z0-9][-._a-zA-Z0-9]{0,127}$`)

// IsBackupName reports whether name is a valid backup name.
func IsBackupName(name string) bool { return namePattern.MatchString(name) }

// Manifest is the JSON object that describes a backup. It is uploaded after the snapshot, so its existence shows that
// the backup is complete.
//
// Several fields record where the backup belongs, so that a restore can find the newest state. Package catalog explains
// branches and lineages.
type Manifest struct {
	// Version is the cluster version of the snapshot. It determines the layout of the manifest and the snapshot.
	Version version.Version `json:"clusterVersion"`

	ClusterID string `json:"clusterID"`
	Name      string `json:"name"`
	// RequestID distinguishes a retry of the same request from a different backup with the same name.
	RequestID string `json:"requestID,omitempty"`
	// Schedule is the name of the schedule that may prune the backup, or AnySchedule. A backup without a schedule is
	// never pruned.
	Schedule string `json:"schedule,omitempty"`
	// Keep records the schedule's limits, which also bound the archive. It is only written from the cluster version
	// KeepSince on.
	Keep Keep `json:"keep,omitzero"`
	// Member is the endpoint or data directory that the snapshot was read from. Program is the version of the program
	// that uploaded the backup.
	Member  string `json:"member"`
	Program string `json:"program"`

	// Position and AuthVersion identify the state in the snapshot. The snapshot includes all writes that were
	// acknowledged before Started, except for the losses that Salvage describes.
	Position
	AuthVersion uint64    `json:"authVersion"`
	Started     time.Time `json:"started"`
	Finished    time.Time `json:"finished"`

	// Branch is the number of the backup's branch, starting at 1.
	Branch int `json:"branch"`
	// Ancestors lists the ID of the cluster that this cluster was restored or recovered from, followed by the ancestors
	// of that cluster, nearest first.
	Ancestors []string `json:"ancestors,omitempty"`
	// Inherited is the revision of the nearest ancestor that this cluster started from.
	Inherited int64 `json:"inherited,omitempty"`
	// Abandoned lists the clusters that a user replaced with this cluster, in an in-place restore or a quorum recovery.
	// This cluster's data may come from elsewhere. An abandoned cluster counts as replaced even if one of its members
	// uploads more data later.
	Abandoned []string `json:"abandoned,omitempty"`
	// Predecessors lists the other clusters that preceded the clusters in Ancestors and Abandoned. It keeps the lineage
	// connected after the backups of the clusters in between have been pruned.
	Predecessors []string `json:"predecessors,omitempty"`
	// Replaces records where each other branch of the lineage ended when the first backup of this branch was taken. The
	// keys are branch IDs.
	Replaces map[string]End `json:"replaces,omitempty"`
	// Guest is set if the location had an ownership record, but this cluster was not its undisputed owner.
	Guest bool `json:"guest,omitempty"`

	// Data is the name of the snapshot object in DataDir. Bytes and SHA256 are the size and checksum of that object.
	Data   string `json:"data"`
	Bytes  int64  `json:"bytes"`
	SHA256 string `json:"sha256"`
	// SnapshotBytes is the uncompressed size of the snapshot. KeysSum is the etcdfile.KeysSum that the member computed.
	SnapshotBytes int64  `json:"snapshotBytes"`
	KeysSum       string `json:"keysSum"`
	// Bounds limit the memory that a restore uses to read the snapshot before it has verified SHA256.
	Bounds etcdfile.Bounds `json:"bounds"`
	// Recipients are the public keys to which the snapshot is encrypted.
	Recipients []string `json:"recipients,omitempty"`
	// Verified is set if the backup passed a test restore before the manifest was written.
	Verified bool `json:"verified,omitempty"`
	// Proof is set if the test restore has also examined the archive before the backup.
	Proof *Proof `json:"proof,omitempty"`
	// Salvage is set if the snapshot contains only the data that could be read from a damaged member.
	Salvage *Salvage `json:"salvage,omitempty"`

	// Signer is the public key in the manifest's seal, or nil if the manifest is not signed.
	Signer ed25519.PublicKey `json:"-"`
	// Stored is the time at which the manifest was written, according to the object store's clock.
	Stored time.Time `json:"-"`
	// DataStored is the corresponding time for the snapshot, or zero if the snapshot is not listed.
	DataStored time.Time `json:"-"`
	// Suspect is set if the snapshot is missing from the listing, has the wrong size, or failed verification.
	Suspect bool `json:"-"`
}

// Keep holds the limits of a schedule's retention policy. A zero field means no limit.
type Keep struct {
	Count  int           `json:"count,omitempty"`
	MaxAge time.Duration `json:"maxAgeNanoseconds,omitempty"`
}

// KeepSince is the first cluster version whose manifests have Manifest.Keep.
const KeepSince version.Version = 0x00_03

// AnySchedule is the Manifest.Schedule of the backups that the leader takes automatically as a base for the archive.
// Any schedule may prune such a backup, but does not count it toward its limit.
const AnySchedule = "*"

// ArchiveBackupPrefix is the name prefix of the leader's automatic backups.
const ArchiveBackupPrefix = "archive-"

// Scheduled reports whether the backup was taken by a schedule.
func (m Manifest) Scheduled() bool { return m.Schedule != "" && m.Schedule != AnySchedule }

// ManifestPath returns the path of a backup's manifest.
func ManifestPath(cluster, name string) string { return path.Join(cluster, ManifestDir, name+".json") }

// DataPath returns the path of the backup's snapshot.
func (m Manifest) DataPath() string { return path.Join(m.ClusterID, DataDir, m.Data) }

// BranchID returns the ID of the backup's branch.
func (m Manifest) BranchID() string { return BranchID(m.ClusterID, m.Branch) }

// EarlierClusters returns the IDs of all clusters that preceded the backup's cluster.
func (m Manifest) EarlierClusters() []string {
	return slices.Concat(m.Ancestors, m.Abandoned, m.Predecessors)
}

// Intact reports whether the backup's snapshot has no known damage.
func (m Manifest) Intact() bool { return !m.Suspect }

// Signed reports whether the manifest has a signature.
func (m Manifest) Signed() bool { return m.Signer != nil }

// ReadableBy reports whether every one of the recipients can read the backup. An unencrypted backup is always readable.
// If recipients is empty, an encrypted backup is not readable.
func (m Manifest) ReadableBy(recipients []string) bool {
	if len(m.Recipients) == 0 {
		return true
	}
	for _, key := range recipients {
		if !slices.Contains(m.Recipients, key) {
			return false
		}
	}
	return len(recipients) > 0
}

// seal is the last field of a stored manifest, and covers all preceding bytes. It has a checksum in addition to the
// signature, so that a reader can distinguish a damaged manifest from a manifest that another key signed.
type seal struct {
	SHA256    string            `json:"sha256"`
	PublicKey ed25519.PublicKey `json:"publicKey,omitempty"`
	Signature []byte            `json:"signature,omitempty"`
}

// The text that precedes and follows the seal in a stored manifest.
const (
	sealPrefix = ",\n  \"seal\": "
	sealSuffix = "\n}\n"
)

func hexSum(content []byte) string {
	sum := sha256.Sum256(content)
	return hex.EncodeToString(sum[:])
}

// EncodeManifest encodes m as JSON, and appends the seal.
func (k Keys) EncodeManifest(m Manifest) ([]byte, error) {
	text, err := k.encodeSealed(m)
	if len(text) > MaxManifestBytes {
		return nil, fmt.Errorf("the manifest would have %d bytes, the limit is %d: use fewer recipients",
			len(text), MaxManifestBytes)
	}
	return text, err
}

// encodeSealed encodes a struct as JSON, and appends the seal.
func (k Keys) encodeSealed(value any) ([]byte, error) {
	text, err := json.MarshalIndent(value, "", "  ")
	if err != nil {
		return nil, err
	}
	fields := bytes.TrimSuffix(text, []byte("\n}"))

	sealText, err := json.Marshal(seal{
		SHA256:    hexSum(fields),
		PublicKey: k.PublicKey(),
		Signature: k.sign(signedManifest, fields),
	})
	return slices.Concat(fields, []byte(sealPrefix), sealText, []byte(sealSuffix)), err
}

// splitSeal returns the bytes that the seal covers, and the seal. It returns ErrDamaged unless the checksum matches.
func splitSeal(text []byte) (fields []byte, s seal, _ error) {
	fields, sealText, _ := bytes.Cut(text, []byte(sealPrefix))
	err := json.Unmarshal(bytes.TrimSuffix(sealText, []byte(sealSuffix)), &s)
	if err != nil || s.SHA256 != hexSum(fields) {
		return nil, seal{}, ErrDamaged
	}
	return fields, s, nil
}

// unmarshalSealed decodes the fields from splitSeal, which lack the closing brace.
func unmarshalSealed(fields []byte, value any) error {
	return json.Unmarshal(slices.Concat(fields, []byte("}")), value)
}

// ErrUntrusted means that a manifest is intact, but is not signed by any of the repository's keys.
var ErrUntrusted = errors.New("it is not signed by a trusted key")

// DecodeManifest verifies and decodes a stored manifest. cluster and name come from the manifest's path, and must match
// its content. The error wraps ErrDamaged, ErrUnknownFormat, ErrUntrusted or a version.UnsupportedError. With
// ErrUntrusted, the result contains only the fields that identify the backup, its lineage and its signer.
func (k Keys) DecodeManifest(text []byte, cluster, name string) (Manifest, error) {
	fields, s, err := splitSeal(text)
	if err != nil {
		return Manifest{}, err
	}

	// Decode only the fields that the seal covers. The checksum was verified first, so a flipped bit in the version is
	// reported as damage, and not as a later release.
	if err := checkManifestVersion(fields); err != nil {
		return Manifest{}, err
	}

	var m Manifest
	if err := unmarshalSealed(fields, &m); err != nil || !m.valid() {
		return Manifest{}, ErrUnknownFormat
	}
	if m.ClusterID != cluster || m.Name != name {
		return Manifest{}, fmt.Errorf("%w: it describes backup %.128q of cluster %.16q",
			ErrDamaged, m.Name, m.ClusterID)
	}

	m.Signer = s.PublicKey
	if !k.trusts(signedManifest, fields, s.Signature) {
		return Manifest{
			ClusterID:    cluster,
			Name:         name,
			Data:         m.Data,
			Started:      m.Started,
			Ancestors:    m.Ancestors,
			Abandoned:    m.Abandoned,
			Predecessors: m.Predecessors,
			Guest:        m.Guest,
			Signer:       m.Signer,
		}, ErrUntrusted
	}
	return m, nil
}

// valid reports whether the fields that a restore relies on are present and well-formed.
func (m Manifest) valid() bool {
	complete := m.Revision >= 1 && m.Branch >= 1 && m.SHA256 != "" && IsSnapshot(m.Data)
	dataIsOwn := BackupOfData(m.Data) == m.Name && m.Data == path.Base(m.Data) // prevents path traversal
	isNoClusterID := func(id string) bool { return !IsClusterID(id) }
	return complete && dataIsOwn && !slices.ContainsFunc(m.EarlierClusters(), isNoClusterID)
}

// checkManifestVersion returns an error if this release does not support the manifest's version. It decodes only the
// version, because a later release may have changed any other field.
func checkManifestVersion(fields []byte) error {
	var m struct{ ClusterVersion version.Version }
	if err := unmarshalSealed(fields, &m); err != nil || m.ClusterVersion == 0 {
		return ErrUnknownFormat
	}
	if err := version.Supported().Check(m.ClusterVersion); err != nil {
		return fmt.Errorf("%w, or restore its snapshot in the data/ directory as a file", err)
	}
	return nil
}
