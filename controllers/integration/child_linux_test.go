package integration

import "syscall"

// endWithParent makes the kernel kill a child process if the test ends without stopping it.
func endWithParent() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
}
