//go:build !linux

package transport

import (
	"net"
	"time"
)

// setUserTimeout does nothing: other systems have no such option.
func setUserTimeout(*net.TCPConn, time.Duration) error { return nil }

// retransmitPromptly does nothing: other systems have no such option.
func retransmitPromptly(*net.TCPConn) error { return nil }
