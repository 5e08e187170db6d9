package process

import "golang.org/x/sys/unix"

// disableHugePages turns transparent huge pages off for this process. Debian and RHEL turn them on for all memory. The
// kernel then backs a partly used 2 MiB range completely, and fills in pages that Go has returned to it. Go's memory
// limit counts neither, but the control group does.
func disableHugePages() {
	_ = unix.Prctl(unix.PR_SET_THP_DISABLE, 1, 0, 0, 0) // a sandbox may reject the call, which costs only memory
}
