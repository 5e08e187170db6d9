package programs

import "syscall"

// EndWithParent returns the attributes of a child process that is killed when this process ends, even by a panic.
func EndWithParent() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
}
