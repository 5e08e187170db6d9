package format

import (
	"crypto/rand"
	"errors"
	"regexp"
	"strings"

	"raftsman.dev/node/version"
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

// ErrDamaged is wrapped by the errors for an object that fails its checksum, or contradicts its name or its manifest.
var ErrDamaged = errors.New("the object is damaged")

// ErrUnknownFormat is wrapped by the errors for an object that shows no sign of damage, but cannot be decoded.
var ErrUnknownFormat = errors.New("the object has an unknown format: read it with the release that wrote it")

// IsOtherFormat reports whether err means that only a different release can read an object.
func IsOtherFormat(err error) bool {
	return errors.Is(err, ErrUnknownFormat) || version.IsUnsupported(err)
}

var (
	temporaryPattern = regexp.MustCompile(`\.tmp[0-9]+$`)
	// strayPattern matches hidden files, notes for people, the files of editors, desktops and file servers, and the
	// markers with which some tools represent folders in a bucket.
	strayPattern = regexp.MustCompile(
		`(?i)^(\..*|.*~|readme|.*\.(txt|md|rst|html)|thumbs\.db|desktop\.ini|lost\+found|@eadir|.*_\$folder\$)$`)
)

// IsTemporary reports whether name is the temporary file of an upload to a directory.
func IsTemporary(name string) bool { return temporaryPattern.MatchString(name) }

// IsStray reports whether a file or directory with this name is known to hold nothing that a restore could use. No
// release may give such a name to a manifest, a snapshot or a delta.
func IsStray(name string) bool { return IsTemporary(name) || strayPattern.MatchString(name) }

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

// IsEncrypted reports whether name has the extension of an encrypted object.
func IsEncrypted(name string) bool { return encodingOf(name).encrypted }
