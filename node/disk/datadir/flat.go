package datadir

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/disk/wal"
)

// Builds before release 0.2.0 wrote a "flat" data directory, which has the member's files at its top level. This file
// moves them into "member". That cannot be atomic, so the top-level identity file records the progress:
//
//  1. Put movingMagic in front of the top-level identity. Earlier builds take that for a newer format, and refuse to
//     start, instead of reporting the log that step 2 takes away as lost.
//  2. Move the other files.
//  3. Write the identity into "member".
//  4. Remove the top-level identity. Builds with the flat layout refuse a directory that has "member" but no identity.
//
// Each step is durable before the next one begins, and all steps are repeated after a crash.
const (
	movingMagic  = "RAFTIDN\xff"
	flatGapsFile = "boot-gaps" // becomes incarnationGapsFile
)

// flatFiles describes the files of a member at the top level of a data directory.
type flatFiles struct {
	names    []string // empty if the directory is not flat
	identity []byte   // without movingMagic; may be damaged, and is empty if it is missing
	moving   bool     // step 1 has been taken
}

// Migrate moves the files of a flat data directory, and of its flat standbys, into their "member" subdirectories. It
// also completes an interrupted migration, and does nothing in any other directory.
//
// The directory is unchanged if the error matches ErrVersion, or ErrForeign, which means that "member" holds data too.
// The error matches vfs.ErrLocked if a process is using the directory.
func Migrate(fsys vfs.FS, path string) (migrated bool, err error) {
	d := dirAt(fsys, path)
	names, _ := standbys(fsys, path) // findFlat reports the error

	// The standbys go first, so that an earlier build never swaps one for a half-migrated member.
	var all, flat []*Dir
	for _, name := range names {
		all = append(all, d.standby(name))
	}
	for _, x := range append(all, d) {
		found, err := x.findFlat()
		if err != nil {
			return false, err
		}
		if len(found.names) > 0 {
			flat = append(flat, x)
		}
	}
	if len(flat) == 0 {
		return false, nil
	}

	// A flat member's lock also protects its standbys.
	top, err := lockAt(fsys, path, path)
	if err != nil {
		return false, err
	}
	for _, x := range flat {
		if err := x.migrate(top); err != nil {
			return false, errors.Join(err, top.Close())
		}
	}
	return true, errors.Join(top.remove(lockFile), top.Close())
}

// migrate takes the remaining locks, and migrates one directory. top is the locked top level of the data directory.
func (d *Dir) migrate(top *Dir) (err error) {
	from := top
	if d.root != top.root {
		if from, err = lockAt(d.fs, d.root, d.root); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, from.remove(lockFile), from.Close()) }()
	}

	found, err := d.findFlat() // check again, because another process may have run before we got the lock
	if err != nil || len(found.names) == 0 {
		return err
	}
	if err := checkNoRelativeLinks(d.root, found.names); err != nil {
		return err
	}
	// The volume may be full, so free the log's preallocated segment. The log allocates it again.
	if err := wal.RemoveSpare(d.fs, from.Log()); err != nil {
		return fmt.Errorf("free disk space in data directory %s: %w", d.root, explainAccess(err))
	}

	to, err := createAndLock(d.fs, d.root)
	if err != nil {
		return err
	}
	if err = found.move(from, to); err != nil {
		err = fmt.Errorf("move the files of data directory %s into %s: %w; no data is lost: "+
			"fix the cause, and try again", d.root, d.path, explainAccess(err))
	}
	return errors.Join(err, to.Close())
}

// move performs steps 1 to 4.
func (f flatFiles) move(from, to *Dir) error {
	if err := vfs.WriteFile(from.fs, from.path, identityFile, append([]byte(movingMagic), f.identity...)); err != nil {
		return err
	}

	for _, name := range f.names {
		if name == identityFile {
			continue
		}
		newName := strings.Replace(name, flatGapsFile, incarnationGapsFile, 1)
		if err := from.rename(name, filepath.Join(memberDir, newName)); err != nil {
			return err
		}
	}
	if err := errors.Join(to.fs.SyncDir(to.path), from.fs.SyncDir(from.path), to.moveHome()); err != nil {
		return err
	}

	// If a power loss has undone step 4, the member may have run since then, and its identity is the newer one.
	exists, err := to.has(identityFile)
	if err == nil && !exists && len(f.identity) > 0 {
		err = vfs.WriteFile(to.fs, to.path, identityFile, f.identity)
	}
	if err == nil && to.hasJoined() {
		err = to.LockOutEtcd()
	}
	if err != nil {
		return err
	}
	return from.remove(identityFile)
}

// moveHome updates a home that refers to the top level, so that the directory is not mistaken for a copy if the member
// starts at a new address.
func (d *Dir) moveHome() error {
	home, err := d.Home()
	topID, _ := vfs.DirID(d.root) // without an ID, the member needs --moved at a new address
	if err != nil || topID == "" || home.DirID != topID {
		return err
	}
	home.DirID, _ = vfs.DirID(d.path)
	return d.SetHome(home)
}

// checkNoRelativeLinks rejects a symbolic link that would point elsewhere after it has been moved.
func checkNoRelativeLinks(dir string, names []string) error {
	for _, name := range names {
		link := filepath.Join(dir, name)
		if target, err := os.Readlink(link); err == nil && !filepath.IsAbs(target) {
			return foreignError("%s must move into %s, but it is a relative symbolic link: "+
				"replace it with a link to an absolute path", link, MemberDir(dir))
		}
	}
	return nil
}

// Locate returns the directory that holds a member's files: MemberDir, or the data directory itself if it is flat. It
// is for tools that only read. The error matches ErrForeign if the files are in both places, and ErrVersion if a flat
// directory has a different format version.
func Locate(fsys vfs.FS, path string) (string, error) {
	found, err := dirAt(fsys, path).findFlat()
	switch {
	case err != nil:
		return "", err
	case found.moving:
		return "", foreignError("the migration of data directory %s into %s was interrupted: "+
			"start the member to complete it", path, MemberDir(path))
	case len(found.names) > 0:
		return path, nil
	}
	return MemberDir(path), nil
}

// peekIdentity is like readIdentity, but also reads the identity of a flat or half-migrated directory.
func (d *Dir) peekIdentity() error {
	found, err := d.findFlat()
	switch {
	case err != nil:
		return err
	case len(found.names) == 0:
		return d.readIdentity()
	}
	d.id, d.salt, err = decode(found.identity)
	return err
}

// findFlat returns the member's files at the top level, or an error if they must not be moved.
func (d *Dir) findFlat() (found flatFiles, _ error) {
	names, err := d.fs.List(d.root)
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ENOTDIR) {
		return flatFiles{}, fmt.Errorf("data directory %s: %w", d.root, explainAccess(err))
	}
	found.names = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !isFlatName(name) })
	if len(found.names) == 0 {
		return flatFiles{}, nil
	}

	file := filepath.Join(d.root, identityFile)
	identity, err := vfs.ReadFile(d.fs, file, int64(len(movingMagic)+maxIdentityBytes))
	isDenied := errors.Is(err, fs.ErrPermission) && slices.Contains(names, lockFile)
	if !bytes.HasPrefix(identity, []byte(magic[:versionOffset])) && !isDenied && !d.looksFlat(names) {
		return flatFiles{}, nil // a user's files can have the same names
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return flatFiles{}, fmt.Errorf("identity %s: %w", file, explainAccess(readError(err)))
	}

	found.identity, found.moving = bytes.CutPrefix(identity, []byte(movingMagic))
	if filepath.Base(d.root) == memberDir || d.hasLockOutFile() {
		return flatFiles{}, d.partError()
	}
	if err := checkVersion(found.identity); err != nil {
		return flatFiles{}, fmt.Errorf("data directory %s: %w", d.root, err)
	}

	inside, _ := d.fs.List(d.path) // usually missing; step 2 reports any other error
	if !found.moving && slices.ContainsFunc(inside, func(name string) bool { return name != lockFile }) {
		return flatFiles{}, foreignError("data directory %s holds data both at its top level (%s) and in %s: "+
			"to serve the data at the top level, move %[3]s out of the data directory; "+
			"otherwise move the listed files out of it", d.root, strings.Join(found.names, ", "), d.path)
	}
	return found, nil
}

// hasLockOutFile reports whether the top level has the file that LockOutEtcd writes. The directory is then a "member"
// subdirectory under another name, for example because it is mounted into a container.
func (d *Dir) hasLockOutFile() bool {
	text, _ := vfs.ReadFile(d.fs, filepath.Join(d.root, etcdSnapDir), maxReasonBytes) // usually missing
	return string(text) == lockOutText
}

// looksFlat recognizes a flat directory whose identity is missing or damaged, so that no member starts empty next to
// its data. The identity is also missing in the middle of a swap with a standby. names lists the top level.
func (d *Dir) looksFlat(names []string) bool {
	isStandby := func(name string) bool { return strings.HasPrefix(name, admin.StandbyPrefix) }
	if slices.Contains(names, lockFile) && slices.ContainsFunc(names, isStandby) {
		return true
	}

	holds := func(dir, pattern string) bool {
		inside, _ := d.fs.List(filepath.Join(d.root, dir))
		return slices.ContainsFunc(inside, regexp.MustCompile(pattern).MatchString)
	}
	base := filepath.Base(d.root)
	return base == leavingStandby || base == enteringStandby ||
		holds(logDir, `^[0-9a-f]{16}\.log$`) || holds(storeDir, `^gen-[0-9a-f]{16}$`)
}

// isFlatName reports whether a flat directory can have a file with this name, other than its lock and its standbys.
func isFlatName(name string) bool {
	if id, isAside := strings.CutPrefix(name, asidePrefix); isAside {
		isMemberID := len(id) == 16 && strings.Trim(id, "0123456789abcdef") == ""
		return isMemberID || name == quarantinedStore
	}
	files := []string{identityFile, homeFile, damagedFile, rolledBackFile, flatGapsFile, unfinishedFile, importFile}
	return name == logDir || name == storeDir || name == scratchDir ||
		slices.Contains(files, strings.TrimSuffix(name, ".tmp"))
}
