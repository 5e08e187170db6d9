package node

import (
	"fmt"

	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/logging"
)

// forceNewCluster applies Config.ForceNewCluster to the data directory, which must not be open yet.
//
// etcd applies --force-new-cluster at every start, so a forgotten flag splits the cluster again after it has grown.
// Raftsman applies the flag only if the previous start did not have it. Member.open records that in the data directory.
func (m *Member) forceNewCluster() error {
	cfg := m.cfg
	if !cfg.ForceNewCluster {
		return nil
	}

	armed, err := datadir.ForceArmed(vfs.OS(), cfg.DataDir)
	if err != nil {
		return err
	}
	if !armed {
		logging.Warn(cfg.Log, "ignoring --force-new-cluster, because the previous start had this flag too",
			"next", "remove the flag; to force another new cluster, start the member once without it first")
		return nil
	}

	// Do nothing if the directory still has etcd's files. Their conversion is then unfinished, and any data that was
	// already imported may be outdated. findEtcd decides whether the flag is acceptable in that case.
	if files, err := datadir.FindEtcd(vfs.OS(), cfg.DataDir); err != nil || files != (datadir.EtcdFiles{}) {
		return err
	}

	// A member without a cluster has nothing to recover. A removed member is not excluded, because its disk may be the
	// only one left.
	old := datadir.PeekIdentity(vfs.OS(), cfg.DataDir)
	if old.Cluster == 0 {
		return nil
	}

	id, err := newcluster.FromSurvivor(newcluster.Survivor{
		DataDir:     cfg.DataDir,
		PeerAddress: cfg.AdvertisePeer,
		Bump:        newcluster.BumpByClock,
		Warn: func(text string) {
			logging.Warn(cfg.Log, "the new cluster may lack data of this member", "error", text)
		},
	})
	if err != nil {
		return fmt.Errorf("--force-new-cluster: %w", err)
	}

	logging.Warn(cfg.Log, "--force-new-cluster has made this member the only member of a new cluster",
		"cluster", id.Cluster.String(),
		"replaced", old.Cluster.String(),
		"next", "remove the flag, and add the other members with empty data directories")
	return nil
}
