//go:build !linux

package launch

import "syscall"

// attributes returns nil: only Linux ends a child process with its parent.
func attributes() *syscall.SysProcAttr { return nil }
