package newcluster

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/disk/wal"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/storage"
	"raftsman.dev/node/store/kv"
)

// Salvaging is the last resort if a damaged data directory holds the only copy of the data. There are two methods:
//
//  1. If the write-ahead log is complete from its first entry, the state is rebuilt from the log alone.
//  2. Otherwise, all readable data is copied from the store, and the later log entries are applied up to the first gap.
//     For example, if the store has applied entry 10 and the log holds 11, 12 and 14, the result ends at entry 12.
//     Entries 13 and 14 are reported as lost.
//
// Losses go to two places. The report callback shows each loss to the user. Stopped.Salvage holds a summary, which is
// stored in the manifest of the backup that is made from the result.

// Salvage is like OpenStopped for a data directory that may be damaged anywhere. It calls report for everything that
// the result lacks. The directory scratch must have space for copies of the log and the store.
//
// If the store is damaged, the result may be a state that the cluster never had. The result's Identity therefore has a
// new cluster ID and no ancestors. As a consequence, a restore never prefers it to the old cluster's backups, never
// replays that cluster's archive on it, and never prunes that cluster's backups because of it.
//
// The error wraps kv.ErrCorrupt if the store cannot be opened at all. Other errors are the same as for OpenStopped.
func Salvage(dataDir, scratch string, report func(kv.Loss)) (*Stopped, error) {
	dir, err := datadir.OpenDamaged(vfs.ReadOnlyOS(), dataDir)
	if err != nil {
		return nil, err
	}
	defer dir.Close()

	s := &Stopped{Identity: dir.Identity(), Salvage: &format.Salvage{}}
	if s.Identity.Cluster != 0 {
		s.Salvage.Cluster = s.Identity.Cluster.String()
	}
	s.Identity.Cluster = raft.ClusterID(datadir.RandomID())

	losses := &lossCounter{record: s.Salvage, next: report}
	if err := s.salvage(dir, scratch, losses.report); err != nil {
		err = explainStopped(err, dataDir, scratch, "use the data directory of another member, or restore a backup")
		return nil, errors.Join(err, s.Close())
	}

	losses.finish()
	s.Salvage.Uncommitted = s.Uncommitted
	return s, nil
}

// lossCounter summarizes the store's losses in record, and forwards every loss to next. It only counts the lost keys,
// because their number is unbounded and their names may be secret. Lost log entries are summarized by recordLostWrites
// instead.
type lossCounter struct {
	record *format.Salvage
	next   func(kv.Loss)

	values, ranges int
	others         []string
}

func (c *lossCounter) report(loss kv.Loss) {
	switch loss.Kind {
	case kv.LostValue:
		c.values++
	case kv.LostKeys:
		c.ranges++
	case kv.LostOther:
		c.others = append(c.others, loss.Text)
	}
	c.next(loss)
}

// finish adds the store's losses to the record. They go before the log's losses, because they are more serious.
func (c *lossCounter) finish() {
	var lacks []string
	if c.values > 0 {
		lacks = append(lacks, fmt.Sprintf("the keys whose values are lost (%d)", c.values))
	}
	if c.ranges > 0 {
		lacks = append(lacks, fmt.Sprintf("an unknown number of keys in lost key ranges (%d)", c.ranges))
	}
	lacks = append(lacks, c.others...)

	c.record.Inconsistent = len(lacks) > 0
	c.record.Lacks = append(lacks, c.record.Lacks...)
}

// recordLostWrites records for the manifest that later writes are missing.
func (s *Stopped) recordLostWrites(text string, args ...any) {
	s.Salvage.Lacks = append(s.Salvage.Lacks, fmt.Sprintf(text, args...))
}

// salvage fills s.Store with the readable data, in a new directory below scratch.
func (s *Stopped) salvage(dir *datadir.Dir, scratch string, report func(kv.Loss)) (err error) {
	s.copyDir, err = os.MkdirTemp(scratch, "member-")
	if err != nil {
		return err
	}
	storeDir := filepath.Join(s.copyDir, "store")
	logDir := filepath.Join(s.copyDir, "log")

	copied, err := s.copyDamagedLog(dir.Log(), logDir)
	if err != nil {
		return err
	}
	// The salt is the secret that the log's checksums depend on. It is normally stored in the identity file.
	salt := dir.LogSalt()
	if salt == 0 { // the identity file is lost
		salt = wal.RecoverSalt(vfs.OS(), logDir)
	}

	// A log whose end was zeroed also looks complete, so the log must reach at least as far as the store.
	end, tornBytes, whole := checkWholeLog(logDir, salt)
	if copied && whole && uint64(end) >= readablePosition(dir) {
		s.warnOfTornEnd(tornBytes)
		s.Store, err = kv.Open(storeDir, smallStore())
		if err != nil {
			return err
		}
		return s.catchUp(logDir, salt)
	}
	return s.salvageStoreAndLog(dir, storeDir, salt, report)
}

// salvageStoreAndLog is the second method. It copies the readable data from the member's store into storeDir, and
// applies the readable log entries on top.
func (s *Stopped) salvageStoreAndLog(dir *datadir.Dir, storeDir string, salt uint64, report func(kv.Loss)) error {
	from, err := s.chooseStore(dir, report)
	if err != nil {
		return err
	}
	salvager, err := kv.Salvage(from, storeDir, smallStore(), report)
	if err != nil {
		return err
	}

	// A log that cannot be read at all is a loss to report, and not a failure.
	logErr := wal.ErrCorrupt // without the salt, no record can be verified
	if salt != 0 {
		logErr = s.salvageLog(salvager, dir.Log(), salt, report)
	}
	if errors.Is(logErr, wal.ErrCorrupt) || errors.Is(logErr, wal.ErrMissing) || errors.Is(logErr, syscall.EIO) {
		report(kv.Loss{Kind: kv.LostEntries, Text: withoutLog(dir.Log())})
		s.recordLostWrites("any writes that were only in the lost log")
		logErr = nil
	}
	if logErr != nil {
		return errors.Join(logErr, salvager.Close())
	}

	s.Store, err = salvager.Finish()
	if err != nil {
		return errors.Join(err, salvager.Close())
	}
	return nil
}

// copyDamagedLog copies each log segment up to its first unreadable block, and reports whether the copy is complete. An
// I/O error (EIO) is tolerated both for a single file, so that the other files are still copied, and for the directory.
func (s *Stopped) copyDamagedLog(from, to string) (complete bool, err error) {
	complete = true
	tolerate := func(err error) error {
		if errors.Is(err, syscall.EIO) {
			complete = false
			return nil
		}
		return err
	}

	err = tolerate(copyTree(from, to, func(from, to string) error { return tolerate(s.copyLogFile(from, to)) }))
	return complete, err
}

// warnOfTornEnd warns about unreadable bytes after the log's last valid write, if there are any.
func (s *Stopped) warnOfTornEnd(bytes int64) {
	if bytes > 0 {
		s.Warnings = append(s.Warnings, fmt.Sprintf("the log ends with %d unreadable bytes: this is harmless if a "+
			"crash interrupted a write, but if the disk damaged them, the latest writes are missing", bytes))
		s.recordLostWrites("any writes in the %d unreadable bytes at the end of the log", bytes)
	}
}

// checkWholeLog reports whether the log contains all entries from the first index on. It also returns the last index,
// and the number of unreadable bytes that were dropped from the end.
func checkWholeLog(logDir string, salt uint64) (end raft.Index, tornBytes int64, whole bool) {
	log, restored, err := wal.Open(vfs.OS(), logDir, wal.Options{Salt: salt})
	if err != nil {
		return 0, 0, false
	}

	tornBytes = log.Stats().TornBytes
	return restored.Last().Index, tornBytes, log.Close() == nil && storage.IsWhole(restored)
}

// readablePosition returns the last index that the member's store or its quarantined store has applied, or 0 if neither
// is readable.
func readablePosition(dir *datadir.Dir) uint64 {
	current := kv.SalvagePosition(dir.Store(), smallStore())
	quarantined := kv.SalvagePosition(dir.QuarantinedStore(), smallStore())
	return max(current.Index, quarantined.Index)
}

// chooseStore returns the directory of the store that holds the member's data. A member that finds its store damaged
// moves it aside into quarantine, so that store is preferred if it exists. chooseStore also reports any damage that the
// member has recorded, and sets s.LastWrite if the log has not set it.
func (s *Stopped) chooseStore(dir *datadir.Dir, report func(kv.Loss)) (path string, err error) {
	// A store that has diverged from the majority is still readable, so only the member's damage marker reveals that.
	reason, err := dir.StoreDamage()
	if err != nil {
		return "", err
	}
	if reason != "" {
		s.Warnings = append(s.Warnings, "the member has marked its store as damaged: "+reason)
	}
	if storage.IsDivergence(reason) {
		report(kv.Loss{Kind: kv.LostOther, Text: "the state of the majority, from which this member had diverged"})
	}

	path = dir.Store()
	quarantined, err := dir.HasQuarantinedStore()
	if err != nil {
		return "", err
	}
	if quarantined {
		path = dir.QuarantinedStore()
	}
	return path, s.noteTimeOfStore(path)
}

// salvageLog passes the readable log entries that the store lacks to the salvager, and records which entries were not
// applied. The salvager applies an entry only if nothing that the entry may depend on is missing, and applies none
// after the first one that it skips. Its Position is therefore the last entry that the result contains.
func (s *Stopped) salvageLog(to *kv.Salvager, logDir string, salt uint64, report func(kv.Loss)) (err error) {
	// known is false if the store has lost the record of which entry it applied last.
	stored, known := to.Position()
	storeEnd := raft.Position{Index: raft.Index(stored.Index), Term: raft.Term(stored.Term)}
	log, err := wal.Salvage(vfs.ReadOnlyOS(), logDir, salt, storeEnd)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, log.Close()) }()
	s.warnOfTornEnd(log.TornBytes)

	// The store applies only entries from the log. If the log ends before the store does, its end has been lost, and
	// there is no way to tell how many entries followed.
	if max(log.LastIndex, log.Restored.LogStart.Position.Index) < storeEnd.Index {
		log.EndUnknown = true
	}

	// Apply the entries after the store's position, and record what remains missing.
	after := storeEnd.Index
	if !known { // any entry of the log may be missing from the store
		after = log.Restored.LogStart.Position.Index
	}
	end, readErr := applyReadableEntries(log, after, to, report)

	applied, _ := to.Position()
	lastApplied := raft.Index(applied.Index)
	switch {
	case !known: // the salvager has already reported that it applies no entries
	case log.EndUnknown:
		s.recordLostWrites("any later writes (the log after entry %d)", lastApplied)
	case lastApplied < end:
		s.recordLostWrites("the later writes (log entries %d to %d)", lastApplied+1, end)
	}

	// Count the applied entries that were not known to be committed. The cluster may have discarded those.
	included := log.Restored
	included.Entries = slices.DeleteFunc(slices.Clone(included.Entries), func(e raft.Entry) bool {
		return e.Index > lastApplied
	})
	s.Uncommitted, err = countUncommitted(included, storeEnd.Index, s.Identity.Member)
	return errors.Join(readErr, err)
}

// applyReadableEntries passes the readable entries after the index after to the salvager, and reports the gaps between
// them. It returns the last index that the log is known to have had.
func applyReadableEntries(
	log *wal.SalvageReader, after raft.Index, to *kv.Salvager, report func(kv.Loss),
) (raft.Index, error) {
	reportLost := func(entries string) {
		report(kv.Loss{Kind: kv.LostEntries, Text: entries + " of the log; they " + lostEntryEffects})
	}
	reportGapUpTo := func(last raft.Index) {
		if after < last {
			reportLost(fmt.Sprintf("entries %d to %d", after+1, last))
		}
	}

	start := max(after, log.Restored.LogStart.Position.Index)
	for e, err := range log.After(start) {
		if err != nil {
			return after, err
		}

		reportGapUpTo(e.Index - 1)
		after = e.Index
		if err := to.Apply(storeEntry(e)); err != nil {
			return after, fmt.Errorf("apply entry %v: %w", e.Position(), err)
		}
	}

	end := max(after, start, log.LastIndex)
	reportGapUpTo(end)
	if log.EndUnknown {
		reportLost(fmt.Sprintf("any entries after %d", end))
	}
	return end, nil
}
