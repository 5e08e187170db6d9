package newcluster

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"raftsman.dev/node/disk/datadir"
)

// checkOwner refuses to run as root on Linux in the data directory of another user, who could not read the files that
// root creates there. Every start writes the identity, so its owner runs the member; the directory itself may belong
// to an earlier user, and counts only if there is no identity.
func checkOwner(dataDir string) error {
	info, err := os.Stat(filepath.Join(datadir.MemberDir(dataDir), "identity"))
	if err != nil {
		info, err = os.Stat(dataDir)
	}
	if err != nil || os.Geteuid() != 0 {
		return nil // opening the directory reports what is wrong with it
	}

	if stat, ok := info.Sys().(*syscall.Stat_t); ok && stat.Uid != 0 {
		return fmt.Errorf("data directory %s belongs to user %d, whose member could not read files that root writes: "+
			"run this command as that user, for example with sudo -u '#%[2]d'; "+
			"or run chown -R 0 %[1]s before it, and chown -R %[2]d %[1]s after it", dataDir, stat.Uid)
	}
	return nil
}
