package newcluster

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/disk/wal"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/storage"
	"raftsman.dev/node/store/kv"
)

// Salvage is OpenStopped for a data directory that may be damaged in any part. It returns what is readable, and calls
// report for everything else; see kv.Salvager. scratch needs space for the log and the store.
//
// The result may be a state that the cluster never had. So its Identity has a new cluster ID and no ancestors: no
// restore takes it for a state of the old cluster, or replays that cluster's archive on it.
//
// The error matches kv.ErrCorrupt if the store cannot be opened at all. Others come from OpenStopped.
func Salvage(dataDir, scratch string, report func(kv.Loss)) (*Stopped, error) {
	dir, err := datadir.OpenDamaged(vfs.ReadOnlyOS(), dataDir)
	if err != nil {
		return nil, err
	}
	defer dir.Close()

	s := &Stopped{Identity: dir.Identity()}
	s.Identity.Cluster = raft.ClusterID(datadir.RandomID())
	if err := s.salvage(dir, scratch, report); err != nil {
		err = explainStopped(err, dataDir, scratch, "use the data directory of another member, or restore a backup")
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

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
	salt := dir.LogSalt()
	if salt == 0 { // the identity is lost
		salt = wal.RecoverSalt(vfs.OS(), logDir)
	}

	if tornBytes, whole := checkWholeLog(logDir, salt); copied && whole {
		s.warnOfTornEnd(tornBytes)
		s.Store, err = kv.Open(storeDir, smallStore())
		if err != nil {
			return err
		}
		return s.catchUp(logDir, salt)
	}

	from, err := s.chooseStore(dir)
	if err != nil {
		return err
	}
	salvager, err := kv.Salvage(from, storeDir, smallStore(), report)
	if err != nil {
		return err
	}

	logErr := wal.ErrCorrupt // without the salt, no record can be verified
	if salt != 0 {
		logErr = s.salvageLog(salvager, dir.Log(), salt)
	}
	if errors.Is(logErr, wal.ErrCorrupt) || errors.Is(logErr, wal.ErrMissing) || errors.Is(logErr, syscall.EIO) {
		report(kv.Loss{Kind: kv.LostOther, Text: withoutLog(dir.Log())})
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

// copyDamagedLog copies each segment up to its first unreadable block, and reports whether the copy is complete.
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

// warnOfTornEnd reports unreadable bytes after the last valid write of the log, if there are any.
func (s *Stopped) warnOfTornEnd(bytes int64) {
	if bytes > 0 {
		s.Warnings = append(s.Warnings, fmt.Sprintf("the log ends with %d unreadable bytes: this is harmless if a "+
			"crash interrupted a write, but if the disk damaged them, the latest writes are missing", bytes))
	}
}

// checkWholeLog reports whether a log makes the store unnecessary, and how many bytes it has dropped at its end.
func checkWholeLog(logDir string, salt uint64) (tornBytes int64, whole bool) {
	log, restored, err := wal.Open(vfs.OS(), logDir, wal.Options{Salt: salt})
	if err != nil {
		return 0, false
	}

	tornBytes = log.Stats().TornBytes
	return tornBytes, log.Close() == nil && storage.IsWhole(restored)
}

// chooseStore returns the directory of the store that has the member's data: the quarantined one, if there is one.
func (s *Stopped) chooseStore(dir *datadir.Dir) (path string, err error) {
	// A store whose state differs from the majority's is readable, so only its mark tells.
	reason, err := dir.StoreDamage()
	if err != nil {
		return "", err
	}
	if reason != "" {
		s.Warnings = append(s.Warnings, "the member has marked its store as damaged: "+reason)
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

// salvageLog applies the readable entries that the store lacks, and reports the others.
func (s *Stopped) salvageLog(to *kv.Salvager, logDir string, salt uint64) (err error) {
	applied := to.Position()
	storeEnd := raft.Position{Index: raft.Index(applied.Index), Term: raft.Term(applied.Term)}
	log, err := wal.Salvage(vfs.ReadOnlyOS(), logDir, salt, storeEnd)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, log.Close()) }()

	s.warnOfTornEnd(log.TornBytes)
	s.Uncommitted, err = countUncommitted(log.Restored, storeEnd.Index, s.Identity.Member)
	if err != nil {
		return err
	}

	start := max(storeEnd.Index, log.Restored.LogStart.Position.Index)
	to.Skip(uint64(start))
	for e, err := range log.After(start) {
		if err != nil {
			return err
		}

		to.Skip(uint64(e.Index - 1))
		if err := to.Apply(storeEntry(e)); err != nil {
			return fmt.Errorf("apply entry %v: %w", e.Position(), err)
		}
	}

	if log.EndUnknown {
		to.SkipRest()
	} else {
		to.Skip(uint64(max(start, log.LastIndex)))
	}
	return nil
}
