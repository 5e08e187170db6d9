package filemodes

import (
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

// Obey makes the permissions of files apply to the test's goroutine until the test ends. Other goroutines are not
// affected.
func Obey(t testing.TB) {
	t.Helper()
	runtime.LockOSThread() // capabilities belong to a thread

	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var before [2]unix.CapUserData
	if err := unix.Capget(&header, &before[0]); err != nil {
		t.Fatalf("read the capabilities: %v", err)
	}
	t.Cleanup(func() {
		if err := unix.Capset(&header, &before[0]); err != nil {
			t.Fatalf("restore the capabilities: %v", err)
		}
		runtime.UnlockOSThread()
	})

	reduced := before
	reduced[0].Effective &^= 1<<unix.CAP_DAC_OVERRIDE | 1<<unix.CAP_DAC_READ_SEARCH
	if err := unix.Capset(&header, &reduced[0]); err != nil {
		t.Fatalf("drop the capabilities: %v", err)
	}
}
