//go:build !linux

package listen

import (
	"net"
	"syscall"
)

// configureListener does nothing, because only Linux has TCP_USER_TIMEOUT.
func configureListener(_, _ string, _ syscall.RawConn) error { return nil }

// LimitUnsent does nothing, because only Linux counts socket buffers against a memory limit.
func LimitUnsent(_, _ string, _ syscall.RawConn) error { return nil }

// bufferBytes returns 0 for the same reason, so that no budget is ever exceeded.
func bufferBytes(*net.TCPConn) (send, receive int) { return 0, 0 }

func promptBytes(*net.TCPConn) int { return 0 }

func shrinkWindow(*net.TCPConn) (restore func()) { return func() {} }
