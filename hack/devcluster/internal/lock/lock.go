// Package lock keeps two processes from changing the same files at the same time.
package lock

import (
	"errors"
	"fmt"
	"os"
	"syscall"
)

// Directory locks an existing directory and returns the function that unlocks it. It waits while another process has
// the lock. The end of a process unlocks too.
func Directory(dir string) (unlock func(), err error) {
	f, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX); err != nil {
		return nil, errors.Join(fmt.Errorf("lock %s: %w", dir, err), f.Close())
	}
	return func() { _ = f.Close() }, nil
}
