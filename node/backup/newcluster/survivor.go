package newcluster

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"time"

	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/disk/wal"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/storage"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/version"
)

// Survivor describes the stopped member from which FromSurvivor creates a new cluster after a quorum loss.
type Survivor struct {
	DataDir string
	// PeerAddress is the host:port at which new members reach this member.
	PeerAddress string
	// Member is the ID that the member must have. 0 accepts any ID.
	Member raft.MemberID
	// Cluster is the ID of the new cluster. 0 generates a random ID.
	Cluster raft.ClusterID
	// Bump determines how far the revision is raised. Clients may have seen writes that only the lost members had, and
	// those revisions must not be used again. The store is compacted at the new revision, which makes watchers and
	// caches read everything again. All leases also become non-renewable.
	Bump Bump
	// Warn, if not nil, is called for anything that the new cluster may lack in addition to the other members' writes.
	Warn func(text string)
}

// FromSurvivor turns the stopped member in s.DataDir into the only voter of a new cluster. It applies the member's
// whole log, because the last entries may be acknowledged writes even if they are not known to be committed. If the log
// is missing, the new cluster has the store's state. The member gets a new member ID and a new cluster ID, so that it
// and the old cluster's members always reject each other.
//
// An interrupted call can be repeated. Repeating a successful call with the same Cluster changes nothing. If one of the
// initial checks fails, the directory is unchanged.
//
// The error wraps kv.ErrCorrupt if the store is damaged, or lacks entries that are no longer in the log. FromSurvivor
// also fails if the directory is in use, belongs to another user or holds another member, if Cluster is the old
// cluster's ID, or if the disk fails.
func FromSurvivor(s Survivor) (datadir.Identity, error) {
	if err := checkPeerAddress(s.PeerAddress); err != nil {
		return datadir.Identity{}, err
	}
	if err := checkOwner(s.DataDir); err != nil {
		return datadir.Identity{}, err
	}
	if _, err := datadir.Migrate(vfs.OS(), s.DataDir); err != nil {
		return datadir.Identity{}, err
	}

	dir, err := datadir.OpenStopped(vfs.OS(), s.DataDir)
	if err == nil {
		err = errors.Join(convertSurvivor(dir, s), dir.Close())
	}

	if IsDamage(err) {
		err = fmt.Errorf("%w; %s", err, SalvageAdvice("raftsman", s.DataDir))
	}
	if err != nil {
		return datadir.Identity{}, fmt.Errorf("create a new cluster from data directory %s: %w", s.DataDir, err)
	}
	return dir.Identity(), nil
}

// convertSurvivor checks the directory's identity, and converts the directory unless an earlier call has done so. A
// conversion replaces both IDs, so they show how far an earlier call has come. For a request to turn member m of
// cluster OLD into cluster NEW:
//
//	the directory has                    action
//	OLD, m                               convert it
//	OLD, another member                  fail: wrong volume
//	NEW, marked as unfinished            convert it again, whatever its member ID is
//	NEW, another member                  nothing: an earlier call has succeeded
//	NEW, m                               fail: the caller has passed the old cluster's ID as NEW
func convertSurvivor(dir *datadir.Dir, s Survivor) error {
	unfinished, err := dir.NewClusterUnfinished()
	if err != nil {
		return err
	}
	id := dir.Identity()

	if id.Cluster == s.Cluster && !unfinished {
		if id.Member == s.Member {
			return fmt.Errorf("%v is the ID of the old cluster: choose another one for the new cluster", s.Cluster)
		}
		return nil // an earlier call has succeeded
	}

	// An interrupted call may already have replaced the member ID, so do not check it in that case.
	resumed := unfinished && (s.Cluster == 0 || s.Cluster == id.Cluster)
	wrongMember := s.Member != 0 && id.Member != s.Member
	if wrongMember && !resumed {
		return fmt.Errorf("it holds member %v, not %v: check that it is the right volume", id.Member, s.Member)
	}
	return leaveCluster(dir, s, unfinished)
}

func checkPeerAddress(address string) error {
	host, _, err := net.SplitHostPort(address)
	if err != nil || host == "" {
		return errors.New("--initial-advertise-peer-urls has no host: " +
			"set it to http://HOST:PORT with a host at which other members will reach this one")
	}
	return nil
}

// leaveCluster checks the store and the log, and then rewrites them for the new cluster. unfinished is true if an
// earlier call was interrupted. Once all checks have passed, it takes these steps:
//
//  1. BeginNewCluster gives the directory its new IDs, and marks the conversion as unfinished.
//  2. applyLog applies the rest of the old log to the store.
//  3. store.Detach raises the revision, and moves the store's applied position to the start of the new log.
//  4. The log is replaced by an empty log with this member as the only voter.
//  5. FinishNewCluster removes the marker.
func leaveCluster(dir *datadir.Dir, s Survivor, unfinished bool) (err error) {
	if err := checkNoDamage(dir); err != nil {
		return err
	}

	store, err := kv.Open(dir.Store(), smallStore())
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, store.Close()) }()

	// A damaged store could not be sent to new members.
	if err := store.Check(func(int) error { return nil }); err != nil {
		return err
	}
	// covered is the last log entry that the store has applied.
	covered, err := storage.CoveredBy(store)
	if err != nil {
		return err
	}

	// Create a missing log only if an interrupted call has already replaced the old identity. With an empty log, the
	// old member could start, and would have forgotten its votes.
	options := wal.Options{Covered: covered, Create: unfinished, Salt: dir.LogSalt()}
	log, restored, err := wal.Open(vfs.OS(), dir.Log(), options)
	switch {
	case err == nil:
		defer func() { err = errors.Join(err, log.Close()) }()
	case !errors.Is(err, wal.ErrMissing):
		return err
	// The remaining cases handle a missing log, which is acceptable unless the store is empty too. log is then nil.
	case covered.Position.Index == 0:
		return fmt.Errorf("%w: use the data directory of another member, or restore a backup",
			missingLogOfEmptyStore(dir.Log()))
	case s.Warn != nil:
		s.Warn("missing: " + withoutLog(dir.Log()))
	}

	storeEnd := covered.Position
	if err := checkNoGap(storeEnd, restored.LogStart.Position); err != nil {
		return err
	}

	// Normally the log continues the store, which means that it contains the store's last applied entry. There are two
	// exceptions:
	//
	//   - The member stopped between installing a snapshot and resetting its log.
	//   - An earlier FromSurvivor was interrupted between the steps 3 and 4.
	//
	// No entry from such a log may be applied. Treat it as an empty log that ends after both the old log and the store.
	continues := restored.Holds(storeEnd)
	if !continues {
		logEnd := restored.Last().Index
		restored.Entries = nil
		restored.LogStart.Position = raft.Position{Index: max(logEnd, storeEnd.Index), Term: storeEnd.Term}
	}
	// start is where the new log begins: after the old log, in a higher term, and with self as the only voter.
	self := raft.Member{ID: raft.MemberID(datadir.RandomID()), Name: dir.Identity().Name, PeerAddress: s.PeerAddress}
	start, err := raft.NewCluster(restored, self)
	if err != nil {
		return err
	}

	if err := checkVersions(restored.Entries); err != nil {
		return err
	}
	// Find out now whether the revision can be raised. The real value is only known after the log has been applied.
	if _, err := s.Bump.Raise(int64(store.Revision()), time.Now()); err != nil {
		return err
	}

	// All checks have passed, and step 1 follows. First record the old cluster ID in the store, because step 1 removes
	// it from the directory's identity.
	if err := store.AddAncestor(uint64(dir.Identity().Cluster)); err != nil {
		return err
	}
	cluster := cmp.Or(s.Cluster, raft.ClusterID(datadir.RandomID()))
	if err := dir.BeginNewCluster(self.ID, cluster); err != nil {
		return err
	}
	if continues {
		if err := applyLog(store, log); err != nil {
			return err
		}
	}

	// Step 3. No log entry raises the revision, so new members must receive the state as a snapshot.
	raised, err := s.Bump.Raise(int64(store.Revision()), time.Now())
	if err != nil {
		return err
	}
	if err := store.Detach(appliedAt(start), kv.Revision(raised)); err != nil {
		return err
	}

	// Step 4.
	if log == nil {
		err = createLog(dir, start)
	} else {
		err = restartLog(log, start)
	}
	if err != nil {
		return err
	}
	return dir.FinishNewCluster()
}

// checkNoDamage returns an error if the member has marked its store as damaged.
func checkNoDamage(dir *datadir.Dir) error {
	reason, err := dir.StoreDamage()
	if err != nil || reason == "" {
		return err
	}
	return fmt.Errorf("the member has marked its store as damaged: %s: %w", reason, kv.ErrCorrupt)
}

// checkVersions returns an error if this release cannot apply one of the entries. Opening the store has not ruled that
// out, because an entry that is not applied yet can finalize an upgrade.
//
// wal.Open loads the payload only for the newest entries. Checking those is enough, because versions never decrease
// along the log.
func checkVersions(entries []raft.Entry) error {
	for _, e := range entries {
		if err := command.CheckVersion(storeEntry(e).Command, version.Supported()); err != nil {
			return fmt.Errorf("entry %v of the log: %w", e.Position(), err)
		}
	}
	return nil
}

// checkNoGap returns an error if some entries are in neither the store nor the log.
func checkNoGap(storeEnd, logStart raft.Position) error {
	if storeEnd.Index < logStart.Index {
		return fmt.Errorf("the store ends at entry %d and the log begins after entry %d: "+
			"only another member has the entries between them: %w", storeEnd.Index, logStart.Index, kv.ErrCorrupt)
	}
	return nil
}

// spanBytes is the approximate amount of the log that is read at a time.
const spanBytes = 4 << 20

// storeEntry converts a log entry to the form that the store applies.
func storeEntry(e raft.Entry) kv.Entry {
	entry := kv.Entry{Index: uint64(e.Index), Term: uint64(e.Term), NoAnswer: true}
	if e.Kind == raft.EntryCommand {
		entry.Command = e.Payload
	}
	return entry
}

// applyLog applies all log entries that the store lacks. It ignores membership changes.
func applyLog(store *kv.Store, log *wal.Log) error {
	for {
		span, err := log.Read(raft.Index(store.Applied().Index+1), spanBytes)
		if err != nil {
			return err
		}
		if len(span.Entries) == 0 {
			return nil
		}

		entries := make([]kv.Entry, len(span.Entries))
		for i, e := range span.Entries {
			entries[i] = storeEntry(e)
		}
		if _, err := store.Apply(entries, 0, nil); err != nil {
			return err
		}
	}
}
