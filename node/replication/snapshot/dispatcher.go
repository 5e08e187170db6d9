package snapshot

import (
	"context"
	"errors"
	"io"
	"time"

	"golang.org/x/sync/singleflight"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/store/kv"
)

// maxParallel is how many snapshots leave a member at a time; others wait. They share one rate.
const maxParallel = 2

// ErrRejected: the receiver has received the whole stream and does not accept it.
var ErrRejected = errors.New("snapshot rejected")

// Connect opens a connection to a member, runs protocol on it, and waits for the receiver's answer. A rejection matches
// ErrRejected.
type Connect func(ctx context.Context, to raft.MemberID, protocol func(io.ReadWriter) error) error

// Dispatcher sends the snapshots of a Sender: one at a time to each peer, a few at a time in all, at the rate of a
// Throttle. It is safe for concurrent use.
type Dispatcher struct {
	sender   *Sender
	throttle *Throttle
	connect  Connect
	sleep    func(context.Context, time.Duration) error
	slots    chan struct{}
	attempts singleflight.Group // one for each peer
}

// NewDispatcher returns a dispatcher. sleep waits, or returns the error of a context that has ended.
func NewDispatcher(
	s *Sender,
	t *Throttle,
	connect Connect,
	sleep func(context.Context, time.Duration) error,
) *Dispatcher {
	return &Dispatcher{
		sender:   s,
		throttle: t,
		connect:  connect,
		sleep:    sleep,
		slots:    make(chan struct{}, maxParallel),
	}
}

// Send sends a snapshot, or the rest of an interrupted one, and returns the position that the peer holds then. If an
// attempt to the same peer is in progress, it waits for that one; first reports that this call has made the attempt.
// logStart returns where this member's log begins now. Errors: ErrBusy, ErrRejected, ErrMismatch, the errors of the
// connection and of the store, or the context's.
func (d *Dispatcher) Send(
	ctx context.Context,
	to raft.MemberID,
	term raft.Term,
	logStart func() raft.Index,
) (at raft.Position, first bool, err error) {
	held, err, _ := d.attempts.Do(to.String(), func() (any, error) {
		first = true
		return d.send(ctx, to, term, logStart)
	})
	return held.(raft.Position), first, err
}

func (d *Dispatcher) send(
	ctx context.Context,
	to raft.MemberID,
	term raft.Term,
	logStart func() raft.Index,
) (raft.Position, error) {
	select {
	case d.slots <- struct{}{}:
		defer func() { <-d.slots }()
	case <-ctx.Done():
		return raft.Position{}, ctx.Err()
	}

	var out *Outgoing
	err := d.connect(ctx, to, func(c io.ReadWriter) error {
		held, err := ReadHeldChunks(c)
		if err != nil {
			return err
		}

		out, err = d.sender.Begin(to, held.ID, logStart(), term)
		if err != nil {
			return err
		}
		return out.Send(c, held, func(bytes int) error { return d.sleep(ctx, d.throttle.Take(bytes)) })
	})
	if out == nil {
		return raft.Position{}, err
	}

	at := out.Meta().LogStart.Position
	if err == nil || isFinal(err) {
		return at, errors.Join(err, d.sender.End(out, err))
	}
	return at, errors.Join(err, d.sender.Interrupt(out, err))
}

// isFinal reports whether resuming the snapshot would end with the same error.
func isFinal(err error) bool {
	return errors.Is(err, ErrRejected) || errors.Is(err, ErrMismatch) || errors.Is(err, kv.ErrCorrupt)
}
