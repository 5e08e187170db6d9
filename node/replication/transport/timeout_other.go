//go:build !linux

package transport

import (
	"net"
	"time"
)

// setUserTimeout does nothing, because TCP_USER_TIMEOUT is specific to Linux.
func setUserTimeout(*net.TCPConn, time.Duration) error { return nil }

// retransmitPromptly does nothing, because TCP_THIN_LINEAR_TIMEOUTS is specific to Linux.
func retransmitPromptly(*net.TCPConn) error { return nil }
