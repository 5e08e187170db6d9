package node

import (
	"cmp"
	"fmt"

	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/raft"
)

// expectedName returns the member name that the data directory must contain. Under the operator, names never change, so
// a different name means that the Pod has the wrong volume. Without the operator any name is accepted here, and rename
// checks it once the membership has been read.
func (m *Member) expectedName() string {
	if m.cfg.Managed {
		return m.cfg.Name
	}
	return cmp.Or(datadir.PeekIdentity(vfs.OS(), m.cfg.DataDir).Name, m.cfg.Name)
}

// rename stores the configured name in the data directory if the stored name differs. The leader later publishes the
// new name.
//
// A different name may also mean that --data-dir points to the directory of another member on the same machine. rename
// detects this, and returns an error, if the configured name or peer address belongs to another member of the cluster.
func (m *Member) rename(restored raft.Restored) error {
	cfg := m.cfg
	previous := m.identity.Name
	if previous == cfg.Name {
		return nil
	}

	members, err := restored.Membership()
	if err != nil {
		return fmt.Errorf("data directory %s: %w", cfg.DataDir, err)
	}

	self, _ := members.Find(m.identity.Member)
	hasMoved := self.PeerAddress != cfg.AdvertisePeer
	for _, x := range members.Members {
		hasAddress := hasMoved && x.PeerAddress == cfg.AdvertisePeer
		if x.ID != m.identity.Member && (x.Name == cfg.Name || hasAddress) {
			return fmt.Errorf("data directory %s belongs to member %q, but --name or the peer URL is that of member "+
				"%q at %s: correct --data-dir, or choose a name and a peer URL that no other member has: %w",
				cfg.DataDir, previous, x.Name, x.PeerAddress, datadir.ErrForeign)
		}
	}

	if err := m.dir.SetName(cfg.Name); err != nil {
		return err
	}
	m.identity = m.dir.Identity()
	cfg.Log.Info("renamed this member", "previous", previous)
	return nil
}
