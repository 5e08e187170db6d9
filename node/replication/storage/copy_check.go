package storage

import (
	"fmt"

	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/raft"
)

// CopyError is the error for a data directory that is a copy of another member's. It matches datadir.ErrCopy.
type CopyError struct {
	// Last is the end of the copy's log, by which the newest of several copies is found; zero if it is unknown.
	Last raft.Position
	err  error
}

func (e *CopyError) Error() string { return e.err.Error() }
func (e *CopyError) Unwrap() error { return e.err }

// openUnlessCopy opens log and store, and records where the member runs. It rejects a copied directory before this
// member sends any message. The error for a copy replaces other errors of log and store. See "Copies" in the package
// documentation.
func (d *Disk) openUnlessCopy() (raft.Restored, error) {
	recorded, err := d.cfg.Dir.Home()
	if err != nil {
		return raft.Restored{}, err
	}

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
// an operator the place of the directory does not count: addresses are DNS names there, which do not change, and a
// snapshot of a volume has the same place as the original.
func (d *Disk) isOriginal(recorded datadir.Home) bool {
	here := d.cfg.Home
	sameAddress := recorded.Address == "" || recorded.Address == here.Address
	samePlace := !d.cfg.Managed && recorded.DirID != "" && recorded.DirID == here.DirID
	return sameAddress || samePlace || d.cfg.Moved
}

// membershipHasAddress reports whether the membership on disk has this member at its present address.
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
