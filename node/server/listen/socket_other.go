//go:build !linux

package listen

import "syscall"

// configureListener does nothing, because only Linux has TCP_USER_TIMEOUT.
func configureListener(_, _ string, _ syscall.RawConn) error { return nil }

// LimitUnsent does nothing, because only Linux counts socket buffers against a memory limit.
func LimitUnsent(_, _ string, _ syscall.RawConn) error { return nil }
