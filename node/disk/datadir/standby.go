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

// A standby is a complete data directory inside the member's own. A restore in place writes one, so that the old data
// stays on the volume as the way back. Its name says which cluster it replaces, see admin.StandbyName. Once that one is
// abandoned, the member exchanges the two at its start, in steps that the names record:
//
//	step  standby-OLD-…       standby-leaving     the member's directory
//	      cluster NEW                             cluster OLD
//	1     is standby-chosen                       cluster OLD
//	2                         gets cluster OLD    is empty
//	3                         is standby-NEW-…
//	4     is standby-entering
//	5     is removed                              gets cluster NEW
//
// Each step can be repeated, and none deletes data. To go back, the operator abandons cluster NEW instead of OLD.
const (
	chosenStandby   = admin.StandbyPrefix + "chosen"
	leavingStandby  = admin.StandbyPrefix + "leaving"
	enteringStandby = admin.StandbyPrefix + "entering"
)

// ActivateStandby exchanges the data of a stopped member for a standby that replaces an abandoned cluster, if only the
// standby belongs to a cluster that is not abandoned. It also completes an interrupted exchange. It returns
// vfs.ErrLocked or an error of the file system.
func ActivateStandby(fsys vfs.FS, path string, abandoned []raft.ClusterID) (activated bool, err error) {
	if names, _ := standbys(fsys, path); len(names) == 0 { // Open reports the error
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

func (d *Dir) activateStandby(abandoned []raft.ClusterID) (activated bool, err error) {
	names, err := standbys(d.fs, d.root)
	if err != nil {
		return false, err
	}

	isCurrent := func(name string) bool {
		other := d.standby(name)
		return other.hasJoined() && !slices.Contains(abandoned, other.id.Cluster)
	}
	next := slices.IndexFunc(names, func(name string) bool {
		replaces := func(id raft.ClusterID) bool { return strings.HasPrefix(name, admin.StandbyName(id.String(), "")) }
		return slices.ContainsFunc(abandoned, replaces) && isCurrent(name)
	})

	switch {
	case slices.Contains(names, enteringStandby):
		err = d.enter()
	case slices.Contains(names, chosenStandby):
		err = d.leave()
	case next >= 0 && !isCurrent("."):
		err = d.renameStandby(names[next], chosenStandby)
	default:
		return false, nil
	}
	if err != nil {
		return false, err
	}

	// The next step follows from the new names. The abandoned clusters may also have changed since an interruption.
	_, err = d.activateStandby(abandoned)
	return true, err
}

// leave performs steps 2 to 4.
func (d *Dir) leave() error {
	chosen := d.standby(chosenStandby)
	if err := chosen.readIdentity(); err != nil {
		return err
	}
	wayBack := admin.StandbyName(chosen.id.Cluster.String(), fmt.Sprintf("%016x", Random64()))

	leaving := d.standby(leavingStandby)
	if err := errors.Join(d.fs.MkdirAll(leaving.path), leaving.syncParents()); err != nil {
		return err
	}
	if err := d.moveMemberTo(leaving); err != nil {
		return err
	}
	if err := d.renameStandby(leavingStandby, wayBack); err != nil {
		return err
	}
	return d.renameStandby(chosenStandby, enteringStandby)
}

// enter performs step 5.
func (d *Dir) enter() error {
	if err := errors.Join(d.syncParents(), d.LockOutEtcd()); err != nil { // the member's directory may be new
		return err
	}
	if err := d.standby(enteringStandby).moveMemberTo(d); err != nil {
		return err
	}
	return d.removeStandby(enteringStandby)
}

func (d *Dir) standby(name string) *Dir { return at(d.fs, filepath.Join(d.root, name)) }

// moveMemberTo durably moves all files of a member to another data directory. It leaves files that it does not know.
func (d *Dir) moveMemberTo(to *Dir) error {
	for _, part := range append(memberParts(), importFile, scratchDir, identityFile) {
		err := d.fs.Rename(filepath.Join(d.path, part), filepath.Join(to.path, part))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}

	err := d.fs.SyncDir(d.path)
	if errors.Is(err, fs.ErrNotExist) { // an interrupted step 5 has already removed it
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

// DeleteStandbys deletes all standbys. Call it once the member's cluster is open to clients: there is no way back then.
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
