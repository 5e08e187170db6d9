package listen

import (
	"errors"
	"net"
	"syscall"
	"time"
	"unsafe"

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

// bufferBytes returns the memory in a socket's buffers. It returns 0 if the socket is closed, or if a sandbox lacks the
// option.
func bufferBytes(c *net.TCPConn) (send, receive int) {
	// Package unix has no function for this option. Unlike SIOCOUTQ, it includes the overhead of small packets.
	var info [unix.SK_MEMINFO_VARS]uint32
	size := uint32(unsafe.Sizeof(info))
	control(c, func(fd int) {
		_, _, _ = unix.Syscall6(unix.SYS_GETSOCKOPT, uintptr(fd), unix.SOL_SOCKET, unix.SO_MEMINFO,
			uintptr(unsafe.Pointer(&info)), uintptr(unsafe.Pointer(&size)), 0) // an error leaves info empty
	})
	return int(info[unix.SK_MEMINFO_WMEM_QUEUED]), int(info[unix.SK_MEMINFO_RMEM_ALLOC])
}

// ackSlack is how much older than a round trip an acknowledgement may be to count as recent. The kernel records its
// time in ticks of up to 10 ms.
const ackSlack = 20 * time.Millisecond

// promptBytes returns how many more bytes TCP would send at once, without queueing them. It returns 0 unless the peer
// has acknowledged data within about a round trip, and so is alive.
func promptBytes(c *net.TCPConn) (bytes int) {
	control(c, func(fd int) {
		info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
		if err != nil {
			return
		}

		sinceAck := time.Duration(info.Last_ack_recv) * time.Millisecond
		if sinceAck <= time.Duration(info.Rtt)*time.Microsecond+ackSlack {
			packet := int(info.Snd_mss)
			window := min(int(info.Snd_cwnd)*packet, int(info.Snd_wnd))
			bytes = max(window-int(info.Unacked)*packet-int(info.Notsent_bytes), 0)
		}
	})
	return bytes
}

// shrunkWindowPackets is the window that Linux itself offers when it is short of memory. A client would wait for a
// timer if the window had no room for a full packet.
const shrunkWindowPackets = 4

// shrinkWindow makes a socket offer its client a window of only a few packets, once the client has used up the current
// window. The connection also works if that fails.
func shrinkWindow(c *net.TCPConn) (restore func()) {
	var before int
	control(c, func(fd int) {
		info, infoErr := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
		clamp, clampErr := unix.GetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_WINDOW_CLAMP)
		if infoErr == nil && clampErr == nil {
			before = clamp
			small := min(clamp, shrunkWindowPackets*int(info.Advmss))
			_ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_WINDOW_CLAMP, small)
		}
	})

	return func() {
		control(c, func(fd int) { _ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_WINDOW_CLAMP, before) })
	}
}

// control calls f with the socket's descriptor, unless the socket is closed.
func control(c *net.TCPConn, f func(fd int)) {
	if raw, err := c.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { f(int(fd)) })
	}
}

func setTCPOption(c syscall.RawConn, option, value int) error {
	var err error
	controlled := c.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, option, value) })
	return errors.Join(controlled, err)
}
