package newcluster

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"raftsman.dev/node/disk/datadir"
)

// checkOwner returns an error if the process runs as root on Linux, and the data directory belongs to another user.
// That user's member could not read the files that root would create.
//
// The owner is taken from the identity file, which the member rewrites at every start. The directory itself may belong
// to an earlier user, so it is only used if there is no identity file.
func checkOwner(dataDir string) error {
	info, err := os.Stat(filepath.Join(datadir.MemberDir(dataDir), "identity"))
	if err != nil { // the directory may be flat
		info, err = os.Stat(filepath.Join(dataDir, "identity"))
	}
	if err != nil {
		info, err = os.Stat(dataDir)
	}
	if err != nil || os.Geteuid() != 0 {
		return nil // any error is reported when the directory is opened
	}

	if stat, ok := info.Sys().(*syscall.Stat_t); ok && stat.Uid != 0 {
		return fmt.Errorf("data directory %s belongs to user %d, whose member could not read files that root writes: "+
			"run this command as that user, for example with sudo -u '#%[2]d'; "+
			"or run chown -R 0 %[1]s before it, and chown -R %[2]d %[1]s after it", dataDir, stat.Uid)
	}
	return nil
}
