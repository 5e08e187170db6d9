package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/raft"
)

// This file switches a member to restored data during an in-place restore. The restore does not overwrite the old data,
// so that it can be undone. Instead it writes a "standby", which is a complete data directory nested inside the
// member's own. The standby's name contains the ID of the cluster that it replaces (see admin.StandbyName). Once the
// operator declares that cluster "abandoned", the member swaps its data with the standby at its next start.
//
// The swap cannot be atomic, so directory names record its progress. To replace cluster OLD with cluster NEW:
//
//  1. Rename standby-OLD-* to standby-chosen.
//  2. Move the member's files (cluster OLD) into standby-leaving.
//  3. Rename standby-leaving to standby-NEW-*. The old data is now a standby that can replace cluster NEW.
//  4. Rename standby-chosen to standby-entering.
//  5. Move the files in standby-entering (cluster NEW) into the member's directory, and remove standby-entering.
//
// Every step can be repeated after a crash, and none deletes data. To undo the restore, the operator abandons cluster
// NEW instead of OLD, and the same steps swap the data back.
const (
	chosenStandby   = admin.StandbyPrefix + "chosen"
	leavingStandby  = admin.StandbyPrefix + "leaving"
	enteringStandby = admin.StandbyPrefix + "entering"
)

// ActivateStandby swaps a stopped member's data with a standby, and also completes an interrupted swap. A swap starts
// only if all of these hold:
//
//   - The standby replaces one of the abandoned clusters.
//   - The standby's own cluster is not abandoned.
//   - The member's cluster is abandoned, or the member has none.
//
// The error is vfs.ErrLocked or comes from the file system.
func ActivateStandby(fsys vfs.FS, path string, abandoned []raft.ClusterID) (activated bool, err error) {
	if names, _ := standbys(fsys, path); len(names) == 0 { // Open will report any error
		return false, nil
	}

	d, err := createAndLock(fsys, path)
	if err != nil {
		return false, err
	}
	if activated, err = d.activateStandby(abandoned); err != nil {
		err = fmt.Errorf("exchange the data in %s for its standby: %w", path, err)
	}
	return activated, errors.Join(err, d.Close())
}

// activateStandby takes steps until none is left. It derives each step from the directory names, so it continues
// wherever a crash has interrupted it. If the abandoned clusters have changed since that crash, it first completes the
// interrupted swap, and then swaps back.
func (d *Dir) activateStandby(abandoned []raft.ClusterID) (activated bool, _ error) {
	for {
		names, err := standbys(d.fs, d.root)
		if err != nil {
			return activated, err
		}

		switch {
		case slices.Contains(names, enteringStandby):
			err = d.moveStandbyIn()
		case slices.Contains(names, chosenStandby):
			err = d.moveMemberOut()
		default:
			name, found := d.chooseStandby(names, abandoned)
			if !found {
				return activated, nil
			}
			err = d.renameStandby(name, chosenStandby) // step 1
		}
		if err != nil {
			return activated, err
		}
		activated = true
	}
}

// chooseStandby returns the standby, among names, that should replace the member's data.
func (d *Dir) chooseStandby(names []string, abandoned []raft.ClusterID) (name string, found bool) {
	if dirAt(d.fs, d.root).isInLiveCluster(abandoned) {
		return "", false
	}

	for _, name := range names {
		replaces := func(id raft.ClusterID) bool { return strings.HasPrefix(name, admin.StandbyName(id.String(), "")) }
		if slices.ContainsFunc(abandoned, replaces) && d.standby(name).isInLiveCluster(abandoned) {
			return name, true
		}
	}
	return "", false
}

// isInLiveCluster reads the identity, and reports whether the member belongs to a cluster that is not abandoned.
func (d *Dir) isInLiveCluster(abandoned []raft.ClusterID) bool {
	return d.hasJoined() && !slices.Contains(abandoned, d.id.Cluster)
}

// moveMemberOut performs steps 2 to 4.
func (d *Dir) moveMemberOut() error {
	chosen := d.standby(chosenStandby)
	if err := chosen.readIdentity(); err != nil {
		return err
	}
	undoName := admin.StandbyName(chosen.id.Cluster.String(), fmt.Sprintf("%016x", Random64()))

	leaving := d.standby(leavingStandby)
	if err := errors.Join(d.fs.MkdirAll(leaving.path), leaving.syncParents()); err != nil {
		return err
	}
	if err := d.moveMemberTo(leaving); err != nil {
		return err
	}
	if err := d.renameStandby(leavingStandby, undoName); err != nil {
		return err
	}
	return d.renameStandby(chosenStandby, enteringStandby)
}

// moveStandbyIn performs step 5.
func (d *Dir) moveStandbyIn() error {
	if err := errors.Join(d.syncParents(), d.LockOutEtcd()); err != nil { // the member's directory may be newly created
		return err
	}
	if err := d.standby(enteringStandby).moveMemberTo(d); err != nil {
		return err
	}
	return d.removeStandby(enteringStandby)
}

func (d *Dir) standby(name string) *Dir { return dirAt(d.fs, filepath.Join(d.root, name)) }

// moveMemberTo durably moves all of a member's files to another data directory. It leaves unknown files in place.
func (d *Dir) moveMemberTo(to *Dir) error {
	for _, part := range append(memberParts(), importFile, scratchDir, identityFile) {
		err := d.fs.Rename(filepath.Join(d.path, part), filepath.Join(to.path, part))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}

	err := d.fs.SyncDir(d.path)
	if errors.Is(err, fs.ErrNotExist) { // an interrupted step 5 has already removed the source directory
		err = nil
	}
	return errors.Join(err, d.fs.SyncDir(to.path))
}

func (d *Dir) renameStandby(from, to string) error {
	return errors.Join(d.fs.Rename(d.standby(from).root, d.standby(to).root), d.fs.SyncDir(d.root))
}

func (d *Dir) removeStandby(name string) error {
	return errors.Join(d.fs.RemoveAll(d.standby(name).root), d.fs.SyncDir(d.root))
}

// DeleteStandbys deletes all standbys. Call it once the member's cluster is open to clients, because the restore can no
// longer be undone after that.
func (d *Dir) DeleteStandbys() error {
	names, err := standbys(d.fs, d.root)
	for _, name := range names {
		err = errors.Join(err, d.removeStandby(name))
	}
	return err
}

// standbys returns the names of the standbys in a data directory.
func standbys(fsys vfs.FS, path string) ([]string, error) {
	names, err := fsys.List(path)
	isOther := func(name string) bool { return !strings.HasPrefix(name, admin.StandbyPrefix) }
	return slices.DeleteFunc(names, isOther), err
}
