package snapshot

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/store/kv"
)

// ReceiverConfig is what a Receiver is made of.
type ReceiverConfig struct {
	Cluster func() raft.ClusterID
	// BeginImport prepares the store for another state.
	BeginImport func() (*kv.Import, error)
	// Install offers a complete, durable state to the replica. It returns nil once log and store have switched to it.
	Install      func(from raft.MemberID, start raft.LogStart, state *kv.Import) error
	Name         func(raft.MemberID) string
	ResumePolicy ResumePolicy
}

// Receiver receives snapshots, one at a time. Where the connection is lost, it keeps what has come, to be resumed. It
// is safe for concurrent use.
type Receiver struct {
	cfg       ReceiverConfig
	transfers *Transfers
	mu        struct {
		sync.Mutex
		busy        bool
		interrupted *Incoming
	}
}

// NewReceiver makes a receiver that reports its snapshots in t.
func NewReceiver(cfg ReceiverConfig, t *Transfers) *Receiver {
	return &Receiver{cfg: cfg, transfers: t}
}

// Incoming is one snapshot that is received, over all its connections.
type Incoming struct {
	start         raft.LogStart
	state         *kv.Import
	held          HeldChunks
	transfer      *transfer
	reader        *Reader // of the present connection
	interruptedAt time.Time
}

// Receive receives a peer's state over a connection, and returns once log and store have switched to it.
func (r *Receiver) Receive(from raft.MemberID, c io.ReadWriter) error {
	held, err := r.Acquire(c)
	if err != nil {
		return err
	}
	defer r.Release()

	in, err := r.Begin(from, c, held)
	if err != nil {
		return err
	}

	for more := true; more; {
		if more, err = in.Next(); err != nil {
			return errors.Join(err, r.Fail(in, err))
		}
	}

	if err := in.Finish(); err != nil {
		return errors.Join(err, r.discard(in, err))
	}

	err = r.cfg.Install(from, in.start, in.state)
	r.End(in, err)
	return err
}

// Acquire begins a connection: it tells the sender what this member holds of an interrupted snapshot. ErrBusy: another
// one is being received. Every other result is followed by Release.
func (r *Receiver) Acquire(w io.Writer) (HeldChunks, error) {
	r.mu.Lock()
	busy, held := r.mu.busy, HeldChunks{}
	if !busy && r.mu.interrupted != nil {
		held = r.mu.interrupted.held
	}

	r.mu.busy = true
	r.mu.Unlock()
	if busy {
		return HeldChunks{}, errors.Join(ErrBusy, WriteHeldChunks(w, HeldChunks{}, true))
	}
	if err := WriteHeldChunks(w, held, false); err != nil {
		r.Release()
		return HeldChunks{}, err
	}

	return held, nil
}

// Release lets the next connection begin.
func (r *Receiver) Release() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.busy = false
}

// Begin reads the header and resumes the interrupted snapshot, or begins another one. held is what Acquire has
// returned.
func (r *Receiver) Begin(from raft.MemberID, c io.Reader, held HeldChunks) (*Incoming, error) {
	reader, err := NewReader(c, held)
	if err == nil && reader.Meta().Cluster != r.cfg.Cluster() {
		err = fmt.Errorf("the snapshot is of cluster %v: %w", reader.Meta().Cluster, ErrMalformed)
	}
	if err != nil {
		return nil, err // what is held stays
	}

	in := r.takeInterrupted()
	var at raft.Position
	if in != nil {
		at = in.start.Position
	}

	resumes, err := reader.Resumes(at)
	if resumes && in != nil {
		in.reader = reader
		in.transfer.resume()
		return in, nil
	}
	if err = errors.Join(err, r.discard(in, cmp.Or(err, errExpired))); err != nil {
		return nil, err
	}

	state, err := r.cfg.BeginImport()
	if err != nil {
		return nil, fmt.Errorf("begin to receive a snapshot: %w", err)
	}

	meta := reader.Meta()
	return &Incoming{
		start:    meta.LogStart,
		state:    state,
		held:     reader.HeldChunks(),
		reader:   reader,
		transfer: r.transfers.begin(FromPeer, from, r.cfg.Name(from), meta),
	}, nil
}

// Next receives one chunk. more is false, and err nil, once the snapshot is complete.
func (in *Incoming) Next() (more bool, err error) {
	chunk, err := in.reader.Next()
	if errors.Is(err, io.EOF) && !errors.Is(err, ErrMalformed) {
		return false, nil
	}
	if err == nil {
		err = in.state.Add(chunk)
	}
	if err != nil {
		return false, err
	}

	in.held = in.reader.HeldChunks()
	in.transfer.countChunk(len(chunk))
	return true, nil
}

// Finish makes the complete state durable and checks that it is what the header announced.
func (in *Incoming) Finish() error {
	applied, err := in.state.Finish()
	if at := in.start.Position; err == nil && (applied.Index != uint64(at.Index) || applied.Term != uint64(at.Term)) {
		err = fmt.Errorf("the snapshot is of %v, but its state of %d@%d: %w",
			at, applied.Index, applied.Term, ErrMalformed)
	}
	// The next start, and every snapshot that this member sends, take the membership from the state.
	if err == nil && (applied.ConfigIndex != uint64(in.start.Config) ||
		!bytes.Equal(applied.Membership, in.start.Membership.AppendTo(nil))) {
		err = fmt.Errorf("the state of the snapshot has another membership than its header: %w", ErrMalformed)
	}
	return err
}

// LogStart is the position of the state, State the state itself.
func (in *Incoming) LogStart() raft.LogStart { return in.start }

// State is the state as far as it was received. After Install it belongs to the replica.
func (in *Incoming) State() *kv.Import { return in.state }

// HeldChunks is what was received so far.
func (in *Incoming) HeldChunks() HeldChunks { return in.held }

// Fail ends a connection after an error of Next. Where the connection was lost, what has come is kept; else it is
// deleted.
func (r *Receiver) Fail(in *Incoming, reason error) error {
	if !errors.Is(reason, ErrInterrupted) {
		return r.discard(in, reason)
	}
	in.transfer.interrupt(reason)
	in.reader = nil
	at := r.transfers.now()
	r.mu.Lock()
	r.mu.interrupted, in.interruptedAt = in, at
	r.mu.Unlock()
	r.expireLater(in, at)
	return nil
}

// End ends a snapshot that the replica has taken over; err says why it was not installed.
func (r *Receiver) End(in *Incoming, err error) {
	if err == nil {
		r.transfers.installed.Add(in.transfer.bytes.Load())
	}
	in.transfer.end(err)
}

// discard ends a snapshot and deletes what was received.
func (r *Receiver) discard(in *Incoming, reason error) error {
	if in == nil {
		return nil
	}
	in.transfer.end(reason)
	return in.state.Discard()
}

func (r *Receiver) takeInterrupted() *Incoming {
	r.mu.Lock()
	defer r.mu.Unlock()
	in := r.mu.interrupted
	r.mu.interrupted = nil
	return in
}

func (r *Receiver) expireLater(in *Incoming, interruptedAt time.Time) {
	r.cfg.ResumePolicy.After(r.cfg.ResumePolicy.Timeout, func() { r.expire(in, interruptedAt) })
}

// expire deletes what has come of a snapshot, unless it has been resumed since it was interrupted at that time. While a
// connection is open, which may be about to resume it, it is kept for longer.
func (r *Receiver) expire(in *Incoming, interruptedAt time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.mu.interrupted != in || !in.interruptedAt.Equal(interruptedAt):
	case r.mu.busy:
		r.expireLater(in, interruptedAt)
	default:
		r.mu.interrupted = nil
		_ = r.discard(in, errExpired) // what cannot be deleted is deleted at the next start
	}
}

// Close deletes what has come of an interrupted snapshot.
func (r *Receiver) Close() error { return r.discard(r.takeInterrupted(), errExpired) }
