package datadir

import (
	"errors"
	"fmt"
	"io/fs"

	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/raft"
)

const (
	forcedFile = "force-new-cluster-used"
	servedFile = "cluster-served"
)

// PeekIdentity returns the identity in a directory, or the zero Identity if it has no readable one. It changes nothing.
func PeekIdentity(fsys vfs.FS, path string) Identity {
	d := at(fsys, path)
	if d.readIdentity() != nil {
		return Identity{}
	}
	return d.id
}

// ForceArmed reports whether --force-new-cluster may act on a directory, which need not exist. That is the case unless
// the last start had the flag too. It changes nothing.
func ForceArmed(fsys vfs.FS, path string) (bool, error) {
	d := at(fsys, path)
	used, err := d.has(forcedFile)
	if errors.Is(err, fs.ErrNotExist) {
		return true, nil
	}
	return err == nil && !used, explainAccess(err)
}

// RecordForce records durably whether this start has the flag --force-new-cluster. Call it after the flag has acted,
// and before the member creates, joins or serves a cluster. If the process is killed earlier, the flag acts again at
// the next start, which loses nothing.
func (d *Dir) RecordForce(isSet bool) error {
	wasSet, err := d.has(forcedFile)
	if err != nil || wasSet == isSet {
		return err
	}

	if isSet {
		err = d.writeMark(forcedFile, "--force-new-cluster is ignored until the member has started once without it")
	} else {
		err = d.remove(forcedFile)
	}
	if err != nil {
		return fmt.Errorf("record the use of --force-new-cluster in data directory %s: %w", d.root, err)
	}
	return nil
}

// MarkServed records durably that the member has served a cluster that began with a recovery or a restore.
func (d *Dir) MarkServed(cluster raft.ClusterID) error {
	if err := d.writeMark(servedFile, cluster.String()); err != nil {
		return fmt.Errorf("record the first start of cluster %v in data directory %s: %w", cluster, d.root, err)
	}
	return nil
}

// HasServed reports whether the last call of MarkServed was for this cluster.
func (d *Dir) HasServed(cluster raft.ClusterID) (bool, error) {
	served, err := d.readMark(servedFile, "")
	return served == cluster.String(), err
}

// SetName durably changes the name of the member.
func (d *Dir) SetName(name string) error {
	if err := checkName(name); err != nil {
		return err
	}

	d.id.Name = name
	return d.saveIdentity()
}
