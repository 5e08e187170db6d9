//go:build !linux

package launch

import "syscall"

// attributes returns nil, because only Linux can terminate a child process when its parent exits.
func attributes() *syscall.SysProcAttr { return nil }
