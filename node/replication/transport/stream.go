package transport

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"raftsman.dev/node/raft"
)

// ErrRejected is returned if the receiver has read the whole stream and rejects the snapshot.
var ErrRejected = errors.New("snapshot refused")

// stream is an inbound snapshot connection.
type stream struct {
	conn net.Conn
	done chan struct{} // closed when the handler has returned
}

// receiveSnapshot passes the connection to the handler, and then sends the handler's result to the peer: a zero byte
// for success, or the length and text of the error.
func (t *Transport) receiveSnapshot(c net.Conn, in hello) error {
	s := &stream{conn: c, done: make(chan struct{})}
	defer t.streams.remove(in.Member, s)

	if err := t.streams.replace(t.ctx, in.Member, s); err != nil {
		return err
	}

	err := t.cfg.Handler.ReceiveSnapshot(in.Member, deadlineConn{c})
	result := []byte{0}
	if err != nil {
		reason := clip(cmp.Or(err.Error(), "no reason given")) // the length 0 would mean success
		result = append([]byte{byte(len(reason))}, reason...)
	}
	if err := c.SetWriteDeadline(time.Now().Add(helloTimeout)); err != nil {
		return err
	}

	_, writeErr := c.Write(result)
	return errors.Join(err, writeErr)
}

// drainTimeout is how long the handler may keep reading already received data from an abandoned stream.
const drainTimeout = 2 * time.Second

// streams tracks the newest inbound snapshot connection from each member.
type streams struct {
	mu       sync.Mutex
	byMember map[raft.MemberID]*stream
}

// replace makes next the member's current stream, and ends its previous stream. The sender has abandoned the previous
// stream, but that connection may still look open. replace waits until the handler has returned for the previous
// stream, because the handler allows only one call per sender at a time.
func (s *streams) replace(ctx context.Context, from raft.MemberID, next *stream) error {
	s.mu.Lock()
	old := s.byMember[from]
	s.byMember[from] = next
	s.mu.Unlock()
	if old == nil {
		return nil
	}

	drain := time.AfterFunc(drainTimeout, func() { old.conn.Close() })
	defer drain.Stop()

	select {
	case <-old.done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s *streams) remove(from raft.MemberID, ended *stream) {
	close(ended.done)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byMember[from] == ended {
		delete(s.byMember, from)
	}
}

// SendSnapshot opens a new connection to the peer, calls protocol to transfer the snapshot, and waits for the
// receiver's result. The error matches ErrRejected if the receiver rejects the snapshot. Writes by protocol are
// buffered.
func (t *Transport) SendSnapshot(ctx context.Context, to raft.MemberID, protocol func(io.ReadWriter) error) error {
	c, _, err := t.dialPeer(ctx, kindSnapshot, to)
	if err != nil {
		return err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()

	bw := bufio.NewWriterSize(deadlineConn{c}, 256<<10)
	// Reads are not buffered, because readResult reads from the connection directly.
	connection := struct {
		io.Reader
		io.Writer
	}{deadlineConn{c}, bw}
	if err := protocol(connection); err != nil {
		return err
	}

	if err := bw.Flush(); err != nil {
		return err
	}
	return readResult(c, to)
}

// readResult reads the result that receiveSnapshot sends.
func readResult(c net.Conn, to raft.MemberID) error {
	// Allow extra time, because the receiver sends nothing while it makes the snapshot durable.
	var n [1]byte
	if err := c.SetReadDeadline(time.Now().Add(2 * streamTimeout)); err != nil {
		return err
	}
	if _, err := io.ReadFull(c, n[:]); err != nil {
		return fmt.Errorf("wait for member %v to confirm the snapshot: %w", to, err)
	}
	if n[0] == 0 {
		return nil
	}

	reason := make([]byte, n[0])
	if _, err := io.ReadFull(c, reason); err != nil {
		return err
	}
	return fmt.Errorf("member %v: %s: %w", to, reason, ErrRejected)
}

// deadlineConn is a connection on which a read or write fails after streamTimeout without progress.
type deadlineConn struct{ net.Conn }

func (c deadlineConn) Read(b []byte) (int, error) {
	if err := c.SetReadDeadline(time.Now().Add(streamTimeout)); err != nil {
		return 0, err
	}
	return c.Conn.Read(b)
}

func (c deadlineConn) Write(b []byte) (int, error) {
	if err := c.SetWriteDeadline(time.Now().Add(streamTimeout)); err != nil {
		return 0, err
	}
	return c.Conn.Write(b)
}
