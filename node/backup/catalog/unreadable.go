package catalog

import (
	"cmp"
	"slices"
	"time"

	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/objectstore"
)

// A backup consists of a snapshot and a manifest that describes it. A Catalog lists the backups and deltas of one
// cluster. This file handles two kinds of objects that are listed but cannot be read:
//
//   - A backup whose manifest cannot be read is an UnreadableBackup. It belongs to no branch.
//   - A backup whose manifest is intact, but whose snapshot cannot be opened, is found by package check. It stays in
//     its branch, and is flagged as Suspect.

// UnreadableBackup is a backup whose manifest is inaccessible, damaged, or in another format. Only its name
// and its modification time are known, so each operation assumes the worst case:
//
//	restore of the newest state  fails if the backup may be newer, and ignores it otherwise
//	writer                       ignores the backup, and takes another backup if the archive needs one
//	pruning                      keeps the backup and any deltas that it may need, but does not count it
type UnreadableBackup struct {
	Name string
	// Stored is a time by which the cluster had reached the backup's state, according to the object store's clock.
	Stored time.Time
	// hasData is set if the data directory contains a snapshot with the backup's name.
	hasData bool
	Err     error
}

// addData records a snapshot that belongs to the backup. The snapshot's time is preferred to the manifest's time, which
// changes when the manifest is overwritten or moved to another storage class.
func (u *UnreadableBackup) addData(o objectstore.Object) {
	if !u.hasData || o.Modified.After(u.Stored) {
		u.Stored = o.Modified
	}
	u.hasData = true
}

// IsStrayManifest reports whether the manifest has no snapshot, so that it can be ignored. A manifest in another format
// is never stray, because the release that wrote it may store its snapshot elsewhere.
func (u UnreadableBackup) IsStrayManifest() bool {
	return !u.hasData && !format.IsOtherFormat(u.Err)
}

// InaccessibleBackups returns the names of the unreadable backups that will become restorable once the user restores
// access to them, for example by retrieving them from cold storage.
func (c *Catalog) InaccessibleBackups() (names []string) {
	for _, u := range c.Unreadable {
		if !u.IsStrayManifest() && IsInaccessible(u.Err) {
			names = append(names, u.Name)
		}
	}
	return names
}

// unreadableSince returns nil if the catalog is known to miss nothing that was stored at or after since, according to
// the object store's clock. Otherwise it returns the reason: an unreadable backup, an object with an unknown name, or
// the failure to list the cluster. Callers use it to check that the newest readable state is really the newest.
func (c *Catalog) unreadableSince(since time.Time) error {
	for _, u := range c.Unreadable {
		if !u.IsStrayManifest() && !u.Stored.Before(since) {
			return u.Err
		}
	}
	return cmp.Or(c.unknown.since(since), c.ListErr)
}

// IntactBackups returns the backups that were taken in this branch and have no known damage.
func (b *Branch) IntactBackups() []format.Manifest {
	return slices.DeleteFunc(b.OwnBackups(), func(m format.Manifest) bool { return m.Suspect })
}

// HasBackup reports whether the catalog contains a manifest or a snapshot of the named backup, whether usable or not.
func (c *Catalog) HasBackup(name string) bool {
	isNamed := func(m format.Manifest) bool { return m.Name == name }
	isItsData := func(o objectstore.Object) bool { return format.BackupOfData(o.Name) == name }
	return slices.ContainsFunc(c.Untrusted, isNamed) ||
		slices.ContainsFunc(c.Orphans, isItsData) ||
		slices.ContainsFunc(c.Unreadable, func(u UnreadableBackup) bool { return u.Name == name }) ||
		slices.ContainsFunc(c.Branches, func(b *Branch) bool { return slices.ContainsFunc(b.Backups, isNamed) })
}

// TombstoneSuffix follows the snapshot's name. It makes the tombstone a temporary file (format.IsTemporary), which
// release 0.2.0 also ignores and prunes. Its dash keeps format.BackupOfData from taking it for the backup's data.
const TombstoneSuffix = "-deleting.tmp0"
