package newcluster

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/disk/wal"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/storage"
	"raftsman.dev/node/store/engine/valuefile"
	"raftsman.dev/node/store/kv"
)

// Stopped is the state of a stopped member after its whole log has been applied.
type Stopped struct {
	// Store is a private copy of the member's store. Its views must be closed before Close.
	Store    *kv.Store
	Identity datadir.Identity
	// LastWrite is the latest modification time of the log files. If the directory was copied without preserving file
	// times, it is the time of that copy.
	LastWrite time.Time
	// Uncommitted is the number of commands in Store that the member had not recorded as committed. They may be
	// acknowledged writes, or writes that the cluster discarded. It is 0 if the member was the only voter.
	Uncommitted int
	// Warnings describes anything else that Store may lack.
	Warnings []string
	// Salvage is only set by the Salvage function. A backup of Store must record it.
	Salvage *format.Salvage

	copyDir string
}

// OpenStopped returns the state of the stopped member in dataDir, after applying its whole log, committed or not. A
// cluster that is recovered from this member (FromSurvivor) would start with the same state. If the log is missing, the
// result has the store's state and a warning.
//
// dataDir is not modified, and may be read-only. The member cannot start until OpenStopped returns.
//
// OpenStopped works on a copy in the existing directory scratch. If both directories are on the same file system, the
// copy needs space only for the log. Otherwise it also needs space for the store.
//
// The error wraps vfs.ErrLocked if the member is running, datadir.ErrForeign if the directory holds no cluster member,
// kv.ErrCorrupt or wal.ErrCorrupt if the data is damaged or incomplete, and syscall.ENOSPC if scratch is too small.
func OpenStopped(dataDir, scratch string) (*Stopped, error) {
	dir, err := datadir.OpenStopped(vfs.ReadOnlyOS(), dataDir)
	if errors.Is(err, vfs.ErrLocked) {
		return nil, fmt.Errorf("data directory %s is in use: stop the member, or back it up with --endpoints: %w",
			dataDir, err)
	}
	if errors.Is(err, datadir.ErrCorrupt) {
		return nil, fmt.Errorf("%w; %s", err, SalvageAdvice("raftsman", dataDir))
	}
	if err != nil {
		return nil, err
	}
	defer dir.Close()

	s := &Stopped{Identity: dir.Identity()}
	if err := s.open(dir, scratch); err != nil {
		remedy := "use the data directory of another member; " + SalvageAdvice("raftsman", dataDir)
		return nil, errors.Join(explainStopped(err, dataDir, scratch, remedy), s.Close())
	}
	return s, nil
}

// SalvageAdvice returns the advice for a damaged data directory that may hold the last copy of the data.
func SalvageAdvice(program, dataDir string) string {
	return fmt.Sprintf("if no other member has intact data, restore a backup, or stop this member and export the "+
		"readable data with `%s backup create --data-dir %s --salvage --to LOCATION`", program, dataDir)
}

// IsDamage reports whether err means that the identity file, the log or the store is damaged.
func IsDamage(err error) bool {
	causes := []error{datadir.ErrCorrupt, kv.ErrCorrupt, wal.ErrCorrupt, raft.ErrMalformed}
	return slices.ContainsFunc(causes, func(cause error) bool { return errors.Is(err, cause) })
}

// lostEntryEffects explains to the user what unreadable log entries may have done.
const lostEntryEffects = "may have created, changed or deleted any key, lease, user or role, or enabled authentication"

// withoutLog describes what is missing from a state that comes from the store alone.
func withoutLog(logDir string) string {
	return fmt.Sprintf("the log %s, with any writes that the store had not flushed: "+
		"usually none after a regular stop, but after a crash these %s", logDir, lostEntryEffects)
}

// explainStopped adds the directory and advice to err. forDamage is the advice for damaged data.
func explainStopped(err error, dataDir, scratch, forDamage string) error {
	err = fmt.Errorf("read data directory %s: %w", dataDir, err)
	switch {
	case IsDamage(err), errors.Is(err, wal.ErrMissing), errors.Is(err, syscall.EIO):
		return fmt.Errorf("%w; %s", err, forDamage)
	case errors.Is(err, syscall.ENOSPC):
		return fmt.Errorf("%w; free space in %s for a copy of it", err, scratch)
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("%w; run the command as the user that runs the member", err)
	}
	return err
}

// Close closes the store and deletes the copy.
func (s *Stopped) Close() error {
	var closeErr error
	if s.Store != nil {
		closeErr = s.Store.Close()
		s.Store = nil
	}
	return errors.Join(closeErr, os.RemoveAll(s.copyDir))
}

// open copies the store and the log to a new directory below scratch, and applies the copied log to the copied store.
func (s *Stopped) open(dir *datadir.Dir, scratch string) (err error) {
	unfinished, err := dir.NewClusterUnfinished()
	if err != nil {
		return err
	}
	if unfinished { // the identity may not belong to the data
		return errors.New("`raftsman new-cluster` was interrupted: run it again")
	}
	if err := checkNoDamage(dir); err != nil {
		return err
	}

	s.copyDir, err = os.MkdirTemp(scratch, "member-")
	if err != nil {
		return err
	}
	storeDir := filepath.Join(s.copyDir, "store")
	logDir := filepath.Join(s.copyDir, "log")
	if err := copyTree(dir.Store(), storeDir, copyStoreFile); err != nil {
		return err
	}
	if err := copyTree(dir.Log(), logDir, s.copyLogFile); err != nil {
		return err
	}

	s.Store, err = kv.Open(storeDir, smallStore())
	if err != nil {
		return err
	}

	// A missing log is tolerated, unless the store is empty too. Any other result, including success, is final.
	err = s.catchUp(logDir, dir.LogSalt())
	switch {
	case !errors.Is(err, wal.ErrMissing):
		return err
	case s.Store.Applied().Index == 0:
		return missingLogOfEmptyStore(dir.Log())
	}

	s.Warnings = append(s.Warnings, "missing: "+withoutLog(dir.Log()))
	return s.noteTimeOfStore(dir.Store())
}

// missingLogOfEmptyStore returns the error for a member whose data existed only in its lost log. It wraps
// wal.ErrMissing.
func missingLogOfEmptyStore(logDir string) error {
	return fmt.Errorf("log %s: %w, and the store has no data because it was never flushed", logDir, wal.ErrMissing)
}

// noteTimeOfStore sets LastWrite from the store's files, unless it was already set from the log.
func (s *Stopped) noteTimeOfStore(storeDir string) error {
	if !s.LastWrite.IsZero() {
		return nil
	}
	return fs.WalkDir(os.DirFS(storeDir), ".", func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return fmt.Errorf("%s: %w", storeDir, err)
		}
		return s.noteTime(filepath.Join(storeDir, path))
	})
}

// noteTime advances LastWrite to the file's modification time.
func (s *Stopped) noteTime(path string) error {
	info, err := os.Stat(path)
	if err == nil && info.ModTime().After(s.LastWrite) {
		s.LastWrite = info.ModTime()
	}
	return err
}

// catchUp applies the log entries that the store lacks, and sets s.Uncommitted.
func (s *Stopped) catchUp(logDir string, salt uint64) (err error) {
	covered, err := storage.CoveredBy(s.Store)
	if err != nil {
		return err
	}
	log, restored, err := wal.Open(vfs.OS(), logDir, wal.Options{Covered: covered, Salt: salt})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, log.Close()) }()

	storeEnd := covered.Position
	if err := checkNoGap(storeEnd, restored.LogStart.Position); err != nil {
		return err
	}
	if !restored.Holds(storeEnd) {
		return nil // the member installed a snapshot, but stopped before it reset its log
	}
	if storeEnd.Index == 0 && len(restored.Entries) == 0 {
		return fmt.Errorf("the member has not received any data yet: %w", kv.ErrCorrupt)
	}
	if i := slices.IndexFunc(restored.Entries, raft.Entry.Lost); i >= 0 {
		return fmt.Errorf("the disk has lost entry %v: %w", restored.Entries[i].Position(), wal.ErrCorrupt)
	}

	s.Uncommitted, err = countUncommitted(restored, storeEnd.Index, s.Identity.Member)
	if err != nil {
		return err
	}
	return applyLog(s.Store, log)
}

// countUncommitted returns the number of commands after the last entry that is known to be committed. While the member
// is the only voter, all of its entries count as committed, because no other member can overwrite them.
func countUncommitted(log raft.Restored, applied raft.Index, self raft.MemberID) (count int, err error) {
	committed := max(applied, log.Hard.Commit)
	alone := isOnlyVoter(log.LogStart.Membership, self)

	for _, e := range log.Entries {
		if e.Kind == raft.EntryMembership {
			membership, err := raft.DecodeMembership(e.Payload)
			if err != nil {
				return 0, fmt.Errorf("entry %v: %w", e.Position(), err)
			}
			alone = isOnlyVoter(membership, self)
		}

		// A committed entry also commits all earlier entries, so the count starts again.
		switch {
		case alone || e.Index <= committed:
			count = 0
		case e.Kind == raft.EntryCommand:
			count++
		}
	}
	return count, nil
}

func isOnlyVoter(m raft.Membership, id raft.MemberID) bool {
	voters, _ := m.Voters()
	return !m.Joint() && slices.Equal(voters, []raft.MemberID{id})
}

// copyTree recreates the directory tree from at the path to, and calls copyOne for each file. It does nothing if from
// does not exist.
func copyTree(from, to string, copyOne func(from, to string) error) error {
	return fs.WalkDir(os.DirFS(from), ".", func(path string, entry fs.DirEntry, err error) error {
		switch {
		case path == "." && errors.Is(err, fs.ErrNotExist):
			return nil
		case err != nil:
			return fmt.Errorf("%s: %w", from, err)
		case entry.IsDir():
			return os.Mkdir(filepath.Join(to, path), 0o700)
		}
		return copyOne(filepath.Join(from, path), filepath.Join(to, path))
	})
}

// copyStoreFile hard-links the store's immutable files if possible, and copies all other files.
func copyStoreFile(from, to string) error {
	immutable := slices.Contains([]string{".sst", valuefile.Suffix}, filepath.Ext(from))
	if immutable && os.Link(from, to) == nil {
		return nil
	}
	return copyFile(from, to)
}

// copyLogFile copies a log segment, and records its modification time. It skips the file that is preallocated for the
// next segment.
func (s *Stopped) copyLogFile(from, to string) error {
	if filepath.Ext(from) != ".log" {
		return nil
	}
	if err := s.noteTime(from); err != nil {
		return err
	}
	return copyFile(from, to)
}

func copyFile(from, to string) error {
	source, err := os.Open(from)
	if err != nil {
		return err
	}
	defer source.Close()

	target, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(target, source)
	return errors.Join(err, target.Close())
}
