package format

import (
	"crypto/rand"
	"errors"
	"regexp"
	"strings"
)

// Each cluster has these subdirectories in a backup location.
const (
	ManifestDir = "backups"
	DataDir     = "data"
	ArchiveDir  = "archive"
)

var clusterPattern = regexp.MustCompile(`^[0-9a-f]{16}$`)

// IsClusterID reports whether name has the form of a cluster ID.
func IsClusterID(name string) bool { return clusterPattern.MatchString(name) }

// ErrDamaged is wrapped by the errors for an object that fails its checksum or cannot be decoded.
var ErrDamaged = errors.New("the object is damaged")

// File name extensions.
const (
	snapshotSuffix   = ".db"
	compressedSuffix = ".zst"
	encryptedSuffix  = ".age"
)

// IsSnapshot reports whether an object in DataDir is a complete snapshot, rather than the temporary file of an upload.
func IsSnapshot(name string) bool {
	return strings.HasSuffix(strings.TrimSuffix(name, encryptedSuffix), snapshotSuffix+compressedSuffix)
}

// BackupOfData returns the name of the backup that an object in DataDir belongs to. For example, it returns "daily" for
// "daily-k3x7a2bq.db.zst".
func BackupOfData(object string) string { return object[:max(strings.LastIndex(object, "-"), 0)] }

// NewDataName returns a name for the backup's snapshot, which consists of the backup name, a random part and the
// extensions.
func (k Keys) NewDataName(backup string) string {
	return backup + "-" + strings.ToLower(rand.Text()[:8]) + snapshotSuffix + k.suffix()
}

// HasDeltaSuffix reports whether name has the extension that deltas of all versions use.
func HasDeltaSuffix(name string) bool {
	_, _, found := cutDeltaSuffix(name)
	return found
}

// IsEncrypted reports whether name has the extension of an encrypted object.
func IsEncrypted(name string) bool { return encodingOf(name).encrypted }
