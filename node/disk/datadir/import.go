package datadir

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/raft"
)

// An import fills a data directory from a snapshot, a backup or etcd's files while no member is running. The marker
// file importFile exists from BeginImport to FinishImport, so that a member never starts on a half-imported directory.

const (
	importFile = "import-unfinished"
	scratchDir = "import"
)

// ErrImported is returned if the directory already holds a member of the cluster that the import should create.
var ErrImported = errors.New("the import has already finished")

// BeginImport locks a data directory and prepares it for an import. The caller then creates a log and a store in it.
// The directory must be missing, be empty, or belong to a member without a cluster. Such a member keeps its ID.
//
// Until FinishImport is called, no member can start on the directory, and another BeginImport deletes the log and the
// store. The error matches ErrImported if the member already belongs to the given cluster, and ErrForeign if it belongs
// to another one.
func BeginImport(fsys vfs.FS, path, name string, cluster raft.ClusterID) (*Dir, error) {
	// A rejected import must not migrate a flat directory, which the build that wrote it could then no longer open.
	if found, _ := dirAt(fsys, path).findFlat(); len(found.names) > 0 && HasJoined(fsys, path) {
		return nil, occupiedError(path, PeekIdentity(fsys, path), cluster)
	}

	d, err := lockAndLoad(fsys, path, name, 1, Random64)
	if err != nil {
		return nil, err
	}
	if err := d.prepareImport(cluster); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

// occupiedError returns the error for an import of cluster into a directory whose member already has a cluster.
func occupiedError(path string, id Identity, cluster raft.ClusterID) error {
	if id.Cluster == cluster {
		return ErrImported
	}
	return foreignError("%s holds member %v of cluster %v, and an import never overwrites data: "+
		"use an empty directory", path, id.Member, id.Cluster)
}

// prepareImport writes the marker file, and deletes anything that an earlier import has left behind.
func (d *Dir) prepareImport(cluster raft.ClusterID) error {
	if d.id.Cluster != 0 {
		return occupiedError(d.root, d.id, cluster)
	}

	// An earlier import may have filled the volume, so delete its files before rewriting the marker.
	marked, err := d.has(importFile)
	if err == nil && marked {
		err = d.AbortImport()
	}
	if err != nil {
		return err
	}

	// Write the marker before anything is imported, and then delete any log and store that an empty member has created.
	if err := d.writeMarker(importFile, "an import has not finished"); err != nil {
		return err
	}
	if err := d.AbortImport(); err != nil {
		return err
	}
	return d.fs.MkdirAll(d.Scratch())
}

// UndoImport turns an imported member back into a member without a cluster, so that the next BeginImport deletes its
// data.
func (d *Dir) UndoImport() error {
	if err := d.writeMarker(importFile, "an import is being replaced"); err != nil {
		return err
	}
	d.id.Cluster = 0
	return d.saveIdentity()
}

// Scratch returns the directory for an import's temporary files.
func (d *Dir) Scratch() string { return filepath.Join(d.path, scratchDir) }

// DeleteScratch deletes the directory of Scratch.
func (d *Dir) DeleteScratch() error { return d.fs.RemoveAll(d.Scratch()) }

// FinishImport makes the member part of the cluster. The log and the store must already be durable.
func (d *Dir) FinishImport(cluster raft.ClusterID) error {
	if err := errors.Join(d.remove(scratchDir), d.syncParents()); err != nil {
		return fmt.Errorf("sync data directory %s: %w", d.root, err)
	}
	if err := d.Join(cluster); err != nil {
		return err
	}
	return d.remove(importFile)
}

// AbortImport deletes everything that an import has written. It keeps the marker file, so that no member starts empty
// by mistake.
func (d *Dir) AbortImport() error {
	return errors.Join(d.remove(logDir), d.remove(storeDir), d.remove(scratchDir))
}

// DiscardImport deletes an unfinished import, if there is one, so that the member can start without a cluster. It
// returns the same errors as Open.
func DiscardImport(fsys vfs.FS, path, name string) error {
	names, err := fsys.List(MemberDir(path))
	if err != nil || !slices.Contains(names, importFile) { // Open reports the error
		return nil
	}

	d, err := lockAndLoad(fsys, path, name, 1, Random64)
	if err != nil {
		return err
	}
	return errors.Join(d.discardImport(), d.Close())
}

// discardImport removes the marker file. It keeps the data if the member already has a cluster, because the import was
// then complete, and FinishImport was only interrupted before its last step.
func (d *Dir) discardImport() error {
	if d.id.Cluster == 0 {
		if err := d.AbortImport(); err != nil {
			return err
		}
	}
	return d.remove(importFile)
}

// checkImportFinished returns an error if BeginImport was called without FinishImport.
func (d *Dir) checkImportFinished() error {
	marked, err := d.has(importFile)
	if err != nil || !marked {
		return err
	}

	if d.id.Cluster != 0 { // FinishImport was interrupted before its last step
		return d.remove(importFile)
	}
	return foreignError("the import into data directory %s has not finished: "+
		"run the import, restore or migration again", d.root)
}
