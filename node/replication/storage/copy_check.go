package storage

import (
	"fmt"

	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/raft"
)

// This file keeps a copy of a data directory from starting as the original member, because both would then vote with
// the same identity. The directory records its "home" (datadir.Home): the member's peer address, and the directory's
// identity in its file system. A start at a different address is rejected unless there is evidence that the directory
// was moved rather than copied. See "Copies" in the package documentation.

// CopyError is returned if the data directory is a copy of another member's directory. It matches datadir.ErrCopy.
type CopyError struct {
	// Last is the last position in the copy's log, or zero if it is unknown. It identifies the newest of several
	// copies.
	Last raft.Position
	err  error
}

func (e *CopyError) Error() string { return e.err.Error() }
func (e *CopyError) Unwrap() error { return e.err }

// openUnlessCopy opens the log and the store, and records the member's current home. It rejects a copied directory
// before this member can send any message. A CopyError takes precedence over errors from opening the log and the store.
func (d *Disk) openUnlessCopy() (raft.Restored, error) {
	recorded, err := d.cfg.Dir.Home()
	if err != nil {
		return raft.Restored{}, err
	}

	// The log is needed to recognize a copy, so an error from opening it is held back until after that check. If the
	// membership already lists the new address, the cluster knows of the move.
	restored, err := d.openStoreAndLog()
	announced := err == nil && d.membershipHasAddress(restored)
	if !announced && !d.isOriginal(recorded) {
		return raft.Restored{}, &CopyError{Last: restored.Last(), err: d.copyError(recorded)}
	}
	if err != nil {
		return restored, err
	}

	if recorded == d.cfg.Home {
		return restored, nil
	}
	return restored, d.cfg.Dir.SetHome(d.cfg.Home)
}

// isOriginal reports whether the recorded home or the user's confirmation shows that the directory is not a copy. Under
// an operator, the directory's file system identity (DirID) is ignored: addresses there are stable DNS names, and a
// volume snapshot has the same DirID as the original.
func (d *Disk) isOriginal(recorded datadir.Home) bool {
	here := d.cfg.Home
	sameAddress := recorded.Address == "" || recorded.Address == here.Address
	samePlace := !d.cfg.Managed && recorded.DirID != "" && recorded.DirID == here.DirID
	return sameAddress || samePlace || d.cfg.Moved
}

// membershipHasAddress reports whether the membership on disk lists this member at its current address.
func (d *Disk) membershipHasAddress(restored raft.Restored) bool {
	membership, err := restored.Membership()
	self, ok := membership.Find(d.cfg.Dir.Identity().Member)
	return err == nil && ok && self.PeerAddress == d.cfg.Home.Address
}

func (d *Disk) copyError(recorded datadir.Home) error {
	here := d.cfg.Home.Address
	id := d.cfg.Dir.Identity()
	remedy := ""
	if !d.cfg.Managed {
		remedy = "; if the member has moved here permanently, start it once with --moved"
	}
	if id.Cluster == 0 {
		return fmt.Errorf("%s belongs to the member at %s, and this member is at %s: "+
			"the directory holds no data yet, so remove it%s: %w",
			d.cfg.Path, recorded.Address, here, remedy, datadir.ErrCopy)
	}

	return fmt.Errorf("%s belongs to member %v at %s, and this member is at %s: a copy cannot join cluster %v; "+
		"to make the copy a separate cluster, run `%s new-cluster --data-dir %s --initial-advertise-peer-urls "+
		"http://%s` and start the other members with empty data directories%s: %w",
		d.cfg.Path, id.Member, recorded.Address, here, id.Cluster, d.cfg.Program, d.cfg.Path, here, remedy,
		datadir.ErrCopy)
}
