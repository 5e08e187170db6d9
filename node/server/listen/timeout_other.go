//go:build !linux

package listen

import "syscall"

// setUserTimeout does nothing: other systems have no such option.
func setUserTimeout(_, _ string, _ syscall.RawConn) error { return nil }
