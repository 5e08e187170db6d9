package datadir

import (
	"errors"
	"fmt"
	"slices"

	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/raft"
)

// unfinishedFile is the marker file that exists while `raftsman new-cluster` turns a stopped member into a new cluster.
const unfinishedFile = "new-cluster-unfinished"

// OpenStopped locks a stopped member's data directory, and reads its identity without changing it. It is meant for
// tools, and ignores the member's name and any marker file that prevents a start. The error matches ErrForeign if the
// directory does not hold a member of a cluster. Other errors are the same as for Open.
//
// A flat directory is opened as it is, because it may be read-only. Call Migrate first if you are going to change it.
func OpenStopped(fsys vfs.FS, path string) (*Dir, error) {
	files, err := Locate(fsys, path)
	if err != nil {
		return nil, err
	}
	exists, err := (&Dir{fs: fsys, root: path, path: files}).hasIdentity()
	if err != nil {
		return nil, err
	}
	if err := CheckNoEtcd(fsys, path); err != nil {
		return nil, err
	}
	if !exists {
		return nil, foreignError("%s holds no member: "+
			"use the data directory of a stopped member", path)
	}

	d, err := lockAt(fsys, path, files)
	if err != nil {
		return nil, err
	}
	if err := d.readIdentity(); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	if d.id.Cluster == 0 {
		err := foreignError("member %v in %s has never joined a cluster and holds no data: "+
			"use the directory of another member, or remove this directory and start the member", d.id.Member, path)
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

// Retire marks a stopped member as removed if it belongs to one of the given clusters, so that Open moves its data
// aside. It ignores a foreign or damaged directory, because Open will report that. The error is vfs.ErrLocked or comes
// from the file system.
func Retire(fsys vfs.FS, path string, clusters []raft.ClusterID) (retired bool, err error) {
	d, err := OpenStopped(fsys, path)
	if errors.Is(err, ErrForeign) || errors.Is(err, ErrCorrupt) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	if !slices.Contains(clusters, d.id.Cluster) {
		return false, d.Close()
	}
	return true, errors.Join(d.MarkRemoved(), d.Close())
}

// NewClusterUnfinished reports whether BeginNewCluster was called without FinishNewCluster.
func (d *Dir) NewClusterUnfinished() (bool, error) { return d.has(unfinishedFile) }

// BeginNewCluster replaces the identity with that of a new member in a new cluster. Until FinishNewCluster is called,
// only OpenStopped can open the directory, because its log still belongs to the old cluster.
func (d *Dir) BeginNewCluster(member raft.MemberID, cluster raft.ClusterID) error {
	if err := d.writeMarker(unfinishedFile, "`raftsman new-cluster` was interrupted: run it again"); err != nil {
		return fmt.Errorf("mark data directory %s as unfinished: %w", d.root, err)
	}
	d.id = Identity{Member: member, Cluster: cluster, Name: d.id.Name}
	return d.saveIdentity()
}

// FinishNewCluster makes the directory usable by a member again. It also removes the files that describe the old
// member: where it last ran (its home), and the markers of a rolled-back volume and of a conversion from etcd. The
// rollback markers no longer apply, because the new member has not voted or acknowledged anything yet.
func (d *Dir) FinishNewCluster() error {
	for _, name := range []string{homeFile, rolledBackFile, incarnationGapsFile, convertingFile, unfinishedFile} {
		if err := d.remove(name); err != nil {
			return fmt.Errorf("finish the new cluster in data directory %s: %w", d.root, err)
		}
	}
	return nil
}

// checkFinished returns an error if BeginNewCluster was called without FinishNewCluster.
func (d *Dir) checkFinished() error {
	reason, err := d.readMarker(unfinishedFile, "`raftsman new-cluster` was interrupted: run it again")
	if err != nil || reason == "" {
		return err
	}
	return fmt.Errorf("data directory %s: %s", d.root, reason)
}
