package ondisk

import (
	"errors"
	"fmt"
	"net"

	"raftsman.dev/node/datadir"
	"raftsman.dev/node/kv"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/storage"
	"raftsman.dev/node/vfs"
	"raftsman.dev/node/wal"
)

// NewCluster makes the stopped member of a data directory the only voter of a new cluster. The member keeps all data
// and gets a new member ID and a new cluster ID, so that it and the members of the old cluster always reject each other.
// peerAddress is the host:port at which new members reach it. An interrupted call can be repeated. If the checks before the
// first change fail, the directory is unchanged.
func NewCluster(dataDir, peerAddress string) (datadir.Identity, error) {
	if err := checkPeerAddress(peerAddress); err != nil {
		return datadir.Identity{}, err
	}
	dir, err := datadir.OpenStopped(vfs.OS(), dataDir)
	if err != nil {
		return datadir.Identity{}, err
	}
	if err := errors.Join(leaveCluster(dir, peerAddress), dir.Close()); err != nil {
		return datadir.Identity{}, fmt.Errorf("create a new cluster from data directory %s: %w", dataDir, err)
	}
	return dir.Identity(), nil
}

func checkPeerAddress(address string) error {
	if host, _, err := net.SplitHostPort(address); err != nil || host == "" {
		return fmt.Errorf("--advertise-peer is %q: set it to the host:port at which other members will reach this one", address)
	}
	return nil
}

// leaveCluster checks store and log, and then replaces the identity and the membership in the log.
func leaveCluster(dir *datadir.Dir, peerAddress string) error {
	if reason, err := dir.StoreDamage(); err != nil || reason != "" {
		return errors.Join(err, fmt.Errorf("the store is damaged, and can be rebuilt only from another member: %s: %w", reason, kv.ErrCorrupt))
	}
	store, err := kv.Open(dir.Store(), kv.Options{})
	if err != nil {
		return err
	}
	covered, err := storage.CoveredBy(store)
	if err := errors.Join(err, store.Close()); err != nil {
		return err
	}
	log, restored, err := wal.Open(vfs.OS(), dir.Log(), wal.Options{Covered: covered})
	if err != nil {
		return err
	}
	if covered.Position.Index < restored.LogStart.Position.Index {
		err = fmt.Errorf("the store ends at entry %d and the log begins after entry %d: only another member has the entries between them: %w", covered.Position.Index, restored.LogStart.Position.Index, kv.ErrCorrupt)
	} else {
		err = rewriteLog(dir, log, restored, peerAddress)
	}
	return errors.Join(err, log.Close())
}

// rewriteLog gives the member a new identity, and a membership that contains only this member.
func rewriteLog(dir *datadir.Dir, log *wal.Log, restored raft.Restored, peerAddress string) error {
	member, cluster := raft.MemberID(datadir.RandomID()), raft.ClusterID(datadir.RandomID())
	batch, err := raft.NewCluster(restored, raft.Member{ID: member, Name: dir.Identity().Name, PeerAddress: peerAddress})
	if err != nil {
		return err
	}
	if err := dir.BeginNewCluster(member, cluster); err != nil {
		return err
	}
	if err := log.Append([]raft.Batch{batch}); err != nil {
		return err
	}
	return dir.FinishNewCluster()
}
