package nodetest

import (
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

// ObeyFileModes makes the permissions of files apply to the test's goroutine until the test ends, even if the test runs
// as root. Other goroutines are not affected.
func ObeyFileModes(t testing.TB) {
	t.Helper()
	runtime.LockOSThread() // capabilities belong to a thread

	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var before [2]unix.CapUserData
	NoError(t, unix.Capget(&header, &before[0]))
	t.Cleanup(func() {
		NoError(t, unix.Capset(&header, &before[0]))
		runtime.UnlockOSThread()
	})

	reduced := before
	reduced[0].Effective &^= 1<<unix.CAP_DAC_OVERRIDE | 1<<unix.CAP_DAC_READ_SEARCH
	NoError(t, unix.Capset(&header, &reduced[0]))
}
