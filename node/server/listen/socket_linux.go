package listen

import (
	"errors"
	"syscall"

	"golang.org/x/sys/unix"
)

// unsentBytes is the amount of unsent data in a socket at which writes block. It does not limit the data in flight, so
// a connection with a long round trip is as fast as without it. The kernel fills its last segment, of up to 64 KiB,
// before it checks the limit, so a lower value would save nothing.
const unsentBytes = 32 << 10

// configureListener sets the options of a listening socket. Accepted connections inherit them.
func configureListener(network, address string, c syscall.RawConn) error {
	if err := setTCPOption(c, unix.TCP_USER_TIMEOUT, int(userTimeout.Milliseconds())); err != nil {
		return err
	}
	return LimitUnsent(network, address, c)
}

// LimitUnsent keeps the data for a peer that does not receive it in this process, where it is charged, instead of in
// the kernel. It is a Control function for a net.Dialer or a net.ListenConfig.
func LimitUnsent(_, _ string, c syscall.RawConn) error {
	err := setTCPOption(c, unix.TCP_NOTSENT_LOWAT, unsentBytes)
	if errors.Is(err, unix.ENOPROTOOPT) { // a sandbox may lack the option, and the connection works without it
		return nil
	}
	return err
}

func setTCPOption(c syscall.RawConn, option, value int) error {
	var err error
	controlled := c.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, option, value) })
	return errors.Join(controlled, err)
}
