package transport

import (
	"errors"
	"net"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// setUserTimeout sets TCP_USER_TIMEOUT, so that the connection fails if sent data is not acknowledged within timeout.
func setUserTimeout(c *net.TCPConn, timeout time.Duration) error {
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}

	controlled := raw.Control(func(fd uintptr) {
		err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(timeout.Milliseconds()))
	})
	return errors.Join(controlled, err)
}

// retransmitPromptly makes TCP retransmit a lost packet six times before it starts to double the timeout. The kernel
// does this only while fewer than four packets are in flight, so it adds almost no load to a congested link.
func retransmitPromptly(c *net.TCPConn) error {
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}

	controlled := raw.Control(func(fd uintptr) {
		err = errors.Join(
			unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_THIN_LINEAR_TIMEOUTS, 1),
			replaceBBR(int(fd)),
		)
	})
	return errors.Join(controlled, err)
}

// replaceBBR switches the socket's congestion control from BBR to Reno, which needs no privileges. Linear timeouts do
// not apply during the initial slow start, and with BBR a low-traffic connection never leaves slow start.
func replaceBBR(fd int) error {
	algorithm, err := unix.GetsockoptString(fd, unix.IPPROTO_TCP, unix.TCP_CONGESTION)
	if err != nil || !strings.HasPrefix(algorithm, "bbr") {
		return err
	}
	return unix.SetsockoptString(fd, unix.IPPROTO_TCP, unix.TCP_CONGESTION, "reno")
}
