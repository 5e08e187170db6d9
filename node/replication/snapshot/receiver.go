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

// ReceiverConfig configures a Receiver.
type ReceiverConfig struct {
	Cluster func() raft.ClusterID
	// BeginImport prepares the store to receive a snapshot's state.
	BeginImport func(Meta) (*kv.Import, error)
	// Install offers a complete, durable state to the replica. It returns nil once the log and the store have switched
	// to that state.
	Install      func(from raft.MemberID, start raft.LogStart, state *kv.Import) error
	Name         func(raft.MemberID) string
	ResumePolicy ResumePolicy
}

// Receiver receives snapshots, one at a time. If the connection is lost, it keeps the chunks received so far, so that
// the transfer can be resumed. It is safe for concurrent use.
//
// Receive handles a whole connection. The steps that it consists of (Acquire, Begin, Incoming.Next and so on) are
// exported so that the simulator can run them one at a time.
type Receiver struct {
	cfg       ReceiverConfig
	transfers *Transfers
	mu        struct {
		sync.Mutex
		busy        bool
		interrupted *Incoming
	}
}

// NewReceiver returns a Receiver that records its transfers in t.
func NewReceiver(cfg ReceiverConfig, t *Transfers) *Receiver {
	return &Receiver{cfg: cfg, transfers: t}
}

// Incoming is one snapshot that is being received, possibly over several connections.
type Incoming struct {
	start         raft.LogStart
	state         *kv.Import
	held          HeldChunks
	transfer      *transfer
	reader        *Reader // for the current connection
	interruptedAt time.Time
}

// Receive receives a peer's state over c, and returns once the log and the store have switched to it. The error matches
// ErrBusy, ErrMalformed or ErrInterrupted, or comes from the store or from ReceiverConfig.Install.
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

	for {
		more, err := in.Next()
		if err != nil {
			return errors.Join(err, r.Fail(in, err))
		}
		if !more {
			break
		}
	}
	if err := in.Finish(); err != nil {
		return errors.Join(err, r.discard(in, err))
	}

	err = r.cfg.Install(from, in.start, in.state)
	r.End(in, err)
	return err
}

// Acquire locks the receiver for a new connection, and tells the sender which chunks of an interrupted snapshot this
// member holds. Unless Acquire fails, the caller must call Release. The error matches ErrBusy if another snapshot is
// being received, or comes from w.
func (r *Receiver) Acquire(w io.Writer) (HeldChunks, error) {
	held, ok := r.markBusy()
	if !ok {
		return HeldChunks{}, errors.Join(ErrBusy, WriteHeldChunks(w, HeldChunks{}, true))
	}

	if err := WriteHeldChunks(w, held, false); err != nil {
		r.Release()
		return HeldChunks{}, err
	}
	return held, nil
}

// markBusy marks the receiver as busy, and returns the chunks held from an interrupted snapshot, if any. ok is false if
// the receiver is already busy.
func (r *Receiver) markBusy() (held HeldChunks, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.mu.busy {
		return HeldChunks{}, false
	}
	r.mu.busy = true
	if r.mu.interrupted != nil {
		held = r.mu.interrupted.held
	}
	return held, true
}

// Release makes the receiver available for the next connection.
func (r *Receiver) Release() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.busy = false
}

// Begin reads the stream's header, and either resumes the interrupted snapshot or starts a new one. held is the result
// of Acquire. The error matches ErrMalformed or comes from the store.
func (r *Receiver) Begin(from raft.MemberID, c io.Reader, held HeldChunks) (*Incoming, error) {
	reader, err := NewReader(c, held)
	if err != nil {
		return nil, err // the interrupted snapshot is kept
	}
	meta := reader.Meta()
	if meta.Cluster != r.cfg.Cluster() {
		return nil, fmt.Errorf("the snapshot belongs to cluster %v: %w", meta.Cluster, ErrMalformed)
	}

	in := r.takeInterrupted()
	var interruptedPosition raft.Position
	if in != nil {
		interruptedPosition = in.start.Position
	}

	// The sender decides whether to resume. If it sends a new snapshot instead, the interrupted one is deleted.
	resumes, err := reader.Resumes(interruptedPosition)
	if resumes && in != nil {
		in.reader = reader
		in.transfer.resume()
		return in, nil
	}

	discardErr := r.discard(in, cmp.Or(err, errExpired))
	if err := errors.Join(err, discardErr); err != nil {
		return nil, err
	}

	state, err := r.cfg.BeginImport(meta)
	if err != nil {
		return nil, fmt.Errorf("begin to receive a snapshot: %w", err)
	}

	return &Incoming{
		start:    meta.LogStart,
		state:    state,
		held:     reader.HeldChunks(),
		reader:   reader,
		transfer: r.transfers.begin(FromPeer, from, r.cfg.Name(from), meta),
	}, nil
}

// Next receives one chunk. Once the snapshot is complete, it returns false and nil. Errors come from Reader.Next or
// from the store, and the caller must pass them to Receiver.Fail.
func (in *Incoming) Next() (more bool, err error) {
	chunk, err := in.reader.Next()
	if errors.Is(err, io.EOF) && !errors.Is(err, ErrMalformed) { // a stream that was cut off matches both
		return false, nil
	}
	if err != nil {
		return false, err
	}

	if err := in.state.Add(chunk); err != nil {
		return false, err
	}
	in.held = in.reader.HeldChunks()
	in.transfer.countChunk(len(chunk))
	return true, nil
}

// Finish makes the complete state durable, and verifies that it matches the header. The error matches ErrMalformed or
// comes from the store.
func (in *Incoming) Finish() error {
	syncing := in.transfer.all.now()
	applied, err := in.state.Finish()
	if err != nil {
		return err
	}
	in.transfer.saved(syncing)

	at := in.start.Position
	if applied.Index != uint64(at.Index) || applied.Term != uint64(at.Term) {
		return fmt.Errorf("the snapshot is at %v, but its state is at %d@%d: %w",
			at, applied.Index, applied.Term, ErrMalformed)
	}

	// The two memberships must match, because the next start, and every snapshot that this member sends, read the
	// membership from the state.
	sameMembers := bytes.Equal(applied.Membership, in.start.Membership.AppendTo(nil))
	if applied.ConfigIndex != uint64(in.start.Config) || !sameMembers {
		return fmt.Errorf("the state of the snapshot has another membership than its header: %w", ErrMalformed)
	}
	return nil
}

// LogStart returns the snapshot's log position and the membership at that position.
func (in *Incoming) LogStart() raft.LogStart { return in.start }

// State returns the state received so far. After Install, the replica owns it.
func (in *Incoming) State() *kv.Import { return in.state }

// HeldChunks returns the chunks received so far.
func (in *Incoming) HeldChunks() HeldChunks { return in.held }

// Fail handles an error from Next. If the connection was lost, the received chunks are kept for a resume. Otherwise
// they are deleted, and Fail returns any error from deleting them.
func (r *Receiver) Fail(in *Incoming, reason error) error {
	if !errors.Is(reason, ErrInterrupted) {
		return r.discard(in, reason)
	}

	in.transfer.interrupt(reason)
	in.reader = nil
	at := r.transfers.now()

	r.mu.Lock()
	r.mu.interrupted = in
	in.interruptedAt = at
	r.mu.Unlock()

	r.expireLater(in, at)
	return nil
}

// End ends the transfer of a snapshot that was handed to the replica. err is nil if the snapshot was installed.
func (r *Receiver) End(in *Incoming, err error) {
	if err == nil {
		r.transfers.installed.Add(in.transfer.bytes.Load())
	}
	in.transfer.end(err)
}

// discard ends a transfer and deletes the received data. in may be nil.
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

// expire deletes an interrupted snapshot's chunks, unless the snapshot was resumed after interruptedAt. If a connection
// is open, expire tries again later, because that connection may be about to resume the snapshot.
func (r *Receiver) expire(in *Incoming, interruptedAt time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.mu.interrupted != in || !in.interruptedAt.Equal(interruptedAt) {
		return
	}
	if r.mu.busy {
		r.expireLater(in, interruptedAt)
		return
	}

	r.mu.interrupted = nil
	_ = r.discard(in, errExpired) // anything left over is deleted at the next start
}

// Close deletes the chunks of an interrupted snapshot. Errors come from the store.
func (r *Receiver) Close() error { return r.discard(r.takeInterrupted(), errExpired) }
