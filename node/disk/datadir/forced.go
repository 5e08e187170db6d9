package datadir

import (
	"errors"
	"fmt"
	"io/fs"

	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/raft"
)

// This file supports disaster recovery. --force-new-cluster takes effect only once, so that leaving it in the
// configuration does not create a new cluster at every restart. The marker file forcedFile records that the last start
// had the flag. The marker file servedFile records that a recovered cluster has started successfully.

const (
	forcedFile = "force-new-cluster-used"
	servedFile = "cluster-served"
)

// PeekIdentity returns the identity in a directory, or the zero Identity if there is no readable one. It does not
// modify the directory.
func PeekIdentity(fsys vfs.FS, path string) Identity {
	d := dirAt(fsys, path)
	if d.peekIdentity() != nil {
		return Identity{}
	}
	return d.id
}

// ForceArmed reports whether --force-new-cluster may take effect on the directory, which does not have to exist. That
// is the case unless the last start also had the flag. ForceArmed does not modify the directory.
func ForceArmed(fsys vfs.FS, path string) (bool, error) {
	d := dirAt(fsys, path)
	used, err := d.has(forcedFile)
	if errors.Is(err, fs.ErrNotExist) {
		return true, nil
	}
	return err == nil && !used, explainAccess(err)
}

// RecordForce durably records whether this start has the --force-new-cluster flag. Call it after the flag has taken
// effect, and before the member creates, joins or serves a cluster. If the process is killed before that, the flag
// takes effect again at the next start, which loses no data.
func (d *Dir) RecordForce(isSet bool) error {
	wasSet, err := d.has(forcedFile)
	if err != nil || wasSet == isSet {
		return err
	}

	if isSet {
		err = d.writeMarker(forcedFile, "--force-new-cluster is ignored until the member has started once without it")
	} else {
		err = d.remove(forcedFile)
	}
	if err != nil {
		return fmt.Errorf("record the use of --force-new-cluster in data directory %s: %w", d.root, err)
	}
	return nil
}

// MarkServed durably records that the member has served a cluster that was created by a recovery or a restore.
func (d *Dir) MarkServed(cluster raft.ClusterID) error {
	if err := d.writeMarker(servedFile, cluster.String()); err != nil {
		return fmt.Errorf("record the first start of cluster %v in data directory %s: %w", cluster, d.root, err)
	}
	return nil
}

// HasServed reports whether the last call of MarkServed was for this cluster.
func (d *Dir) HasServed(cluster raft.ClusterID) (bool, error) {
	served, err := d.readMarker(servedFile, "")
	return served == cluster.String(), err
}

// SetName durably changes the member's name.
func (d *Dir) SetName(name string) error {
	if err := checkName(name); err != nil {
		return err
	}

	d.id.Name = name
	return d.saveIdentity()
}
