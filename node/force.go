package node

import (
	"fmt"

	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/logging"
)

// forceNewCluster applies Config.ForceNewCluster to the data directory, which must not be open yet. etcd applies the
// flag at every start, so a forgotten flag splits the cluster again after it has grown. Here it acts only if the
// previous start did not have it, which open records.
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

	// The data that a conversion has imported may be outdated. findEtcd decides whether the flag is acceptable.
	if files, err := datadir.FindEtcd(vfs.OS(), cfg.DataDir); err != nil || files != (datadir.EtcdFiles{}) {
		return err
	}

	// A removed member counts too, because its disk may be the only one that is left.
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
