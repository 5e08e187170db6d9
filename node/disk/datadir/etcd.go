package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"syscall"

	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/raft"
)

// etcd keeps its files in the same subdirectory, in "snap" and "wal". A conversion takes these steps:
//
//	step                  "converting"  "snap"     etcd's files         etcd starts
//	                      -             directory  "snap", "wal"        yes
//	Open                  exists        directory  "snap", "wal"        yes
//	FinishImport or Join  exists        directory  "snap", "wal"        yes
//	LockOutEtcd           exists        file       "etcd/snap", "/wal"  no
//	FinishConversion      -             file       "etcd/snap", "/wal"  no
//
// Before LockOutEtcd, the member's own files are only a copy of what etcd's files hold, so AbandonConversion may delete
// them. Package membership decides when each step is taken.
const (
	etcdSnapDir    = "snap"
	etcdLogDir     = "wal"
	etcdDatabase   = "db"
	keptEtcdDir    = "etcd"
	convertingFile = "converting"
)

// EtcdFiles are the paths of the files of an etcd member. The zero value stands for none.
type EtcdFiles struct {
	// Snapshots is the directory with the database and the snapshots of etcd's v2 store.
	Snapshots string
	// Log is the directory with the write-ahead log.
	Log string
}

// Database returns the path of etcd's database.
func (f EtcdFiles) Database() string { return filepath.Join(f.Snapshots, etcdDatabase) }

// FindEtcd returns etcd's files if the directory has yet to be converted, or its conversion has not finished. It
// changes nothing. The error matches ErrForeign if it is not clear which data the user wants to serve.
func FindEtcd(fsys vfs.FS, path string) (EtcdFiles, error) {
	d := at(fsys, path)
	inPlace, err := d.etcdDirs(".")
	if err != nil {
		return EtcdFiles{}, err
	}
	kept, err := d.etcdDirs(keptEtcdDir)
	if err != nil {
		return EtcdFiles{}, err
	}

	names, _ := fsys.List(d.path) // etcdDirs has reported any error but a missing directory
	converting := slices.Contains(names, convertingFile)
	isTwice := slices.ContainsFunc(inPlace, func(name string) bool { return slices.Contains(kept, name) })

	switch {
	case len(inPlace) > 0 && !converting && d.hasJoined():
		return EtcdFiles{}, foreignError("%s holds both a Raftsman member and etcd's directories %q: "+
			"to serve etcd's data, replace the whole directory with the one from etcd; "+
			"to serve Raftsman's data, move etcd's directories out of it", d.path, inPlace)
	case isTwice:
		return EtcdFiles{}, foreignError("%s holds etcd's directories %q, and those of an earlier conversion: "+
			"move %s away", d.path, inPlace, filepath.Join(d.path, keptEtcdDir))
	case len(inPlace) == 0 && !converting:
		return EtcdFiles{}, nil
	case len(inPlace) == 0 && len(kept) == 0 && slices.Contains(names, etcdSnapDir):
		return EtcdFiles{}, nil // the user has deleted them after LockOutEtcd
	}

	find := func(name string) string {
		if slices.Contains(kept, name) {
			return filepath.Join(d.path, keptEtcdDir, name)
		}
		return filepath.Join(d.path, name)
	}
	return EtcdFiles{Snapshots: find(etcdSnapDir), Log: find(etcdLogDir)}, nil
}

// CheckNoEtcd returns an error that matches ErrForeign if etcd could start on a directory and would find data there.
func CheckNoEtcd(fsys vfs.FS, path string) error {
	inPlace, err := at(fsys, path).etcdDirs(".")
	if err != nil || len(inPlace) == 0 {
		return err
	}
	return foreignError("%s holds the data of an etcd member: start Raftsman on it to convert that data "+
		"(docs/guides/convert.md), or specify another directory", path)
}

// etcdDirs returns which of etcd's two directories exist in a subdirectory, and are not empty.
func (d *Dir) etcdDirs(parent string) (found []string, err error) {
	for _, name := range []string{etcdSnapDir, etcdLogDir} {
		files, err := d.fs.List(filepath.Join(d.path, parent, name))
		isMissing := errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
		if err != nil && !isMissing {
			return nil, fmt.Errorf("data directory %s: %w", d.root, explainAccess(err))
		}
		if len(files) > 0 {
			found = append(found, name)
		}
	}
	return found, nil
}

// noteConversion records that a member without a cluster has started beside etcd's files. The record distinguishes its
// future data from that of an older member, over which somebody has copied etcd's files.
func (d *Dir) noteConversion() error {
	inPlace, err := d.etcdDirs(".")
	if err != nil || len(inPlace) == 0 || d.id.Cluster != 0 {
		return err
	}
	return d.writeMark(convertingFile, "the conversion of etcd's data has not finished")
}

// IsEtcdLockedOut reports whether LockOutEtcd has had its effect.
func (d *Dir) IsEtcdLockedOut() (bool, error) {
	_, err := d.fs.List(filepath.Join(d.path, etcdSnapDir))
	switch {
	case errors.Is(err, syscall.ENOTDIR):
		return true, nil
	case errors.Is(err, fs.ErrNotExist):
		return false, nil
	}
	return false, err
}

// lockOutText is the content of the file that keeps etcd from starting. A user reads it after etcd's error.
const lockOutText = "This data directory belongs to Raftsman. This file keeps etcd from starting here, " +
	"because etcd would serve outdated data or none. To return to etcd, restore a snapshot.\n"

// LockOutEtcd durably moves etcd's files aside, and puts a file where etcd needs a directory. An interrupted call can
// be repeated.
func (d *Dir) LockOutEtcd() error {
	if err := d.lockOutEtcd(); err != nil {
		return fmt.Errorf("keep etcd from starting in data directory %s: %w", d.root, err)
	}
	return nil
}

func (d *Dir) lockOutEtcd() error {
	lockedOut, err := d.IsEtcdLockedOut()
	if err != nil {
		return err
	}

	// The file is written first, so that a full disk leaves etcd's files in place. The log moves last, because etcd
	// would create an empty cluster if it found neither its log nor the file.
	if !lockedOut {
		const prepared = etcdSnapDir + ".new"
		if err := d.writeMark(prepared, lockOutText); err != nil {
			return err
		}
		if err := d.keepEtcdDir(etcdSnapDir); err != nil {
			return err
		}
		if err := errors.Join(d.rename(prepared, etcdSnapDir), d.fs.SyncDir(d.path)); err != nil {
			return err
		}
	}
	return d.keepEtcdDir(etcdLogDir)
}

// keepEtcdDir durably moves one of etcd's directories aside, or removes it if it is empty.
func (d *Dir) keepEtcdDir(name string) error {
	path := filepath.Join(d.path, name)
	files, err := d.fs.List(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case len(files) == 0:
		return d.remove(name)
	}

	if err := errors.Join(d.fs.MkdirAll(d.KeptEtcdFiles()), d.fs.SyncDir(d.path)); err != nil {
		return err
	}
	if err := d.fs.Rename(path, filepath.Join(d.KeptEtcdFiles(), name)); err != nil {
		return err
	}
	return errors.Join(d.fs.SyncDir(d.KeptEtcdFiles()), d.fs.SyncDir(d.path))
}

// KeptEtcdFiles returns the directory to which LockOutEtcd moves etcd's files. Only the user deletes it.
func (d *Dir) KeptEtcdFiles() string { return filepath.Join(d.path, keptEtcdDir) }

// FinishConversion locks etcd out, and makes later starts ignore its files.
func (d *Dir) FinishConversion() error {
	if err := d.LockOutEtcd(); err != nil {
		return err
	}
	return d.remove(convertingFile)
}

// AbandonConversion takes the member out of the cluster that a conversion has created, and gives it a new ID. The
// member must stop. DiscardImport then deletes its log and its store.
func (d *Dir) AbandonConversion(newID raft.MemberID) error {
	if err := d.writeMark(importFile, "a conversion is being repeated"); err != nil {
		return err
	}
	d.id.Cluster = 0
	return d.TakeID(newID)
}
