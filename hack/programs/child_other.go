//go:build !linux

package programs

import "syscall"

// EndWithParent returns nil, because only Linux can tie a child process to its parent.
func EndWithParent() *syscall.SysProcAttr { return nil }
