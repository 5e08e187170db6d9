package main

import (
	"io"
	"net"
	"sync/atomic"
)

// snapshotKind identifies a peer connection for snapshots. It is byte 8 of the first bytes that the client sends.
const snapshotKind = 2

// cutter is a proxy in front of a member's peer port. It closes the first snapshot connection after the given number of
// bytes. Other connections last until one of their ends closes them, such as when the member stops.
type cutter struct {
	net.Listener
	target string
	after  int64
	cut    atomic.Bool // whether the connection was closed
}

func newCutter(listen, target string, after int64) (*cutter, error) {
	l, err := net.Listen("tcp", listen)
	if err != nil {
		return nil, err
	}
	c := &cutter{Listener: l, target: target, after: after}
	go c.accept()
	return c, nil
}

func (c *cutter) accept() {
	for {
		from, err := c.Accept()
		if err != nil {
			return
		}
		go c.pass(from)
	}
}

// pass forwards a connection. Either end may close it at any time.
func (c *cutter) pass(from net.Conn) {
	defer from.Close()

	to, err := net.Dial("tcp", c.target)
	if err != nil {
		return
	}
	defer to.Close()

	go func() {
		defer from.Close()
		_, _ = io.Copy(from, to)
	}()
	head := make([]byte, 9)
	if _, err := io.ReadFull(from, head); err != nil {
		return
	}
	if _, err := to.Write(head); err != nil {
		return
	}

	if head[8] == snapshotKind && !c.cut.Load() {
		if _, err := io.CopyN(to, from, c.after); err == nil {
			c.cut.Store(true)
			return
		}
	}

	_, _ = io.Copy(to, from)
}
