//go:build !linux

package integration

import "syscall"

// endWithParent returns no attributes, because only Linux can kill a child process when its parent ends.
func endWithParent() *syscall.SysProcAttr { return nil }
