package format

import (
	"crypto/rand"
	"errors"
	"regexp"
	"strings"
)

// The directories of a cluster.
const (
	ManifestDir = "backups"
	DataDir     = "data"
	ArchiveDir  = "archive"
)

var clusterPattern = regexp.MustCompile(`^[0-9a-f]{16}$`)

// IsClusterID reports whether a name has the form of a cluster ID.
func IsClusterID(name string) bool { return clusterPattern.MatchString(name) }

// ErrDamaged matches the error for an object that fails its checksum or cannot be decoded.
var ErrDamaged = errors.New("the object is damaged")

// Suffixes of the names of objects.
const (
	snapshotSuffix   = ".db"
	compressedSuffix = ".zst"
	encryptedSuffix  = ".age"
)

// IsSnapshot reports whether an object in the directory data is a complete snapshot, and not the temporary file of an
// upload.
func IsSnapshot(name string) bool {
	return strings.HasSuffix(strings.TrimSuffix(name, encryptedSuffix), snapshotSuffix+compressedSuffix)
}

// BackupOfData returns the name of the backup after which an object in the directory data is named.
func BackupOfData(object string) string { return object[:max(strings.LastIndex(object, "-"), 0)] }

// NewDataName returns a random name for the snapshot of a backup.
func (k Keys) NewDataName(backup string) string {
	return backup + "-" + strings.ToLower(rand.Text()[:8]) + snapshotSuffix + k.suffix()
}

// HasDeltaSuffix reports whether an object is named like a delta of any version.
func HasDeltaSuffix(name string) bool {
	return strings.HasSuffix(strings.TrimSuffix(name, encryptedSuffix), deltaSuffix)
}

// IsEncrypted reports whether the name of an object shows that it is encrypted.
func IsEncrypted(name string) bool { return encodingOf(name).encrypted }
