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

// maxParallel is the number of snapshots that a member sends at the same time. Further snapshots wait. All of them
// share one rate limit.
const maxParallel = 2

// ErrRejected is returned if the receiver has read the whole stream and rejects the snapshot.
var ErrRejected = errors.New("snapshot rejected")

// Connect opens a connection to a member, runs protocol on it, and waits for the receiver's result. If the receiver
// rejects the snapshot, the error matches ErrRejected.
type Connect func(ctx context.Context, to raft.MemberID, protocol func(io.ReadWriter) error) error

// Dispatcher schedules the snapshots of a Sender. It sends at most one snapshot to each peer and maxParallel in total,
// at the rate that a Throttle allows. It is safe for concurrent use.
type Dispatcher struct {
	sender   *Sender
	throttle *Throttle
	connect  Connect
	sleep    func(context.Context, time.Duration) error
	slots    chan struct{}
	attempts singleflight.Group // keyed by peer
}

// NewDispatcher returns a Dispatcher. sleep must wait for the duration, or return the context's error if the context is
// done first.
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

// Send sends a snapshot, or the rest of an interrupted snapshot, and returns the log position of the snapshot's state.
// logStart must return the current first index of this member's log.
//
// If an attempt for the same peer is already in progress, Send waits for it and returns its result. attempted is true
// only for the call that made the attempt.
//
// The error matches ErrBusy, ErrRejected or ErrMismatch, or comes from the connection, the store or the context.
func (d *Dispatcher) Send(
	ctx context.Context,
	to raft.MemberID,
	term raft.Term,
	logStart func() raft.Index,
) (position raft.Position, attempted bool, err error) {
	result, err, _ := d.attempts.Do(to.String(), func() (any, error) {
		attempted = true
		return d.send(ctx, to, term, logStart)
	})
	return result.(raft.Position), attempted, err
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

	var snapshot *Outgoing
	err := d.connect(ctx, to, func(c io.ReadWriter) error {
		// The receiver first reports which chunks it still has from an interrupted transfer. Begin resumes that
		// snapshot if it can, and otherwise creates a new snapshot.
		held, err := ReadHeldChunks(c)
		if err != nil {
			return err
		}

		snapshot, err = d.sender.Begin(to, held.ID, logStart(), term)
		if err != nil {
			return err
		}
		return snapshot.Send(c, held, func(bytes int) error { return d.sleep(ctx, d.throttle.Take(bytes)) })
	})
	if snapshot == nil {
		return raft.Position{}, err
	}

	// End releases the snapshot. Interrupt keeps it, so that the next attempt can resume it.
	position := snapshot.Meta().LogStart.Position
	if err == nil || isFinal(err) {
		return position, errors.Join(err, d.sender.End(snapshot, err))
	}
	return position, errors.Join(err, d.sender.Interrupt(snapshot, err))
}

// isFinal reports whether resuming the snapshot would fail with the same error.
func isFinal(err error) bool {
	return errors.Is(err, ErrRejected) || errors.Is(err, ErrMismatch) || errors.Is(err, kv.ErrCorrupt)
}
