package snapshot

import (
	"errors"
	"io"
	"sync"
	"time"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/store/kv"
)

// errExpired is the reason for dropping an interrupted snapshot: it was not resumed in time, another snapshot replaced
// it, or this member is stopping.
var errExpired = errors.New("interrupted and not resumed")

// ResumePolicy specifies how long both sides keep an interrupted snapshot, and how many such snapshots a sender keeps.
type ResumePolicy struct {
	// Timeout is how long an interrupted snapshot may be resumed.
	Timeout time.Duration
	// MaxKept is the number of interrupted snapshots that a sender keeps. Each one pins a state of the store, whose
	// files then cannot be deleted.
	MaxKept int
	// After calls a function after a delay, like time.AfterFunc.
	After func(time.Duration, func())
}

// SenderConfig configures a Sender.
type SenderConfig struct {
	Cluster func() raft.ClusterID
	// Pin pins the store's current state, and returns it with its log position. Nothing is pinned after an error.
	Pin func() (*kv.View, raft.LogStart, error)
	// NewID generates a snapshot ID.
	NewID func() ID
	// Name returns a member's name, for log messages.
	Name         func(raft.MemberID) string
	ResumePolicy ResumePolicy
}

// Sender manages the snapshots that a member sends, at most one for each peer. If a connection is lost, it keeps the
// snapshot so that the transfer can be resumed. It is safe for concurrent use.
type Sender struct {
	cfg       SenderConfig
	transfers *Transfers
	mu        struct {
		sync.Mutex
		interrupted map[raft.MemberID]*Outgoing
	}
}

// NewSender returns a Sender that records its transfers in t.
func NewSender(cfg SenderConfig, t *Transfers) *Sender {
	s := &Sender{cfg: cfg, transfers: t}
	s.mu.interrupted = map[raft.MemberID]*Outgoing{}
	return s
}

// Outgoing is one snapshot that is being sent to one peer, possibly over several connections.
type Outgoing struct {
	*Source
	to            raft.MemberID
	view          *kv.View
	transfer      *transfer
	interruptedAt time.Time
}

// Begin returns the snapshot to send to a peer. held is the ID of the snapshot of which the peer already has chunks,
// and first is the first index in this member's log. Begin resumes that snapshot if it is still kept and the log still
// has the entries that follow it. Otherwise it pins the current state. Errors come from the store or from
// SenderConfig.Pin.
func (s *Sender) Begin(to raft.MemberID, held ID, first raft.Index, term raft.Term) (*Outgoing, error) {
	if o := s.takeInterrupted(to); o != nil {
		if o.CanResume(held, first) {
			return o, nil
		}
		if err := s.End(o, errExpired); err != nil {
			return nil, err
		}
	}

	view, start, err := s.cfg.Pin()
	if err != nil {
		return nil, err
	}

	meta := Meta{
		ID:       s.cfg.NewID(),
		Cluster:  s.cfg.Cluster(),
		Term:     term,
		LogStart: start,
		Bytes:    uint64(view.DiskBytes()),
	}
	return &Outgoing{
		Source:   NewSource(meta, view.ExportFrom),
		to:       to,
		view:     view,
		transfer: s.transfers.begin(ToPeer, to, s.cfg.Name(to), meta),
	}, nil
}

// Send writes the chunks that the receiver lacks. It calls pace with each chunk's size before writing the chunk. pace
// may block, and an error from it aborts the stream. Send returns the same errors as Source.Send.
func (o *Outgoing) Send(w io.Writer, held HeldChunks, pace func(bytes int) error) error {
	if held.ID == o.Meta().ID && held.Chunks > 0 {
		o.transfer.resume()
	}
	return o.Source.Send(w, held, func(bytes int) error {
		if err := pace(bytes); err != nil {
			return err
		}
		o.transfer.countChunk(bytes)
		return nil
	})
}

// End releases a snapshot. err is nil if the peer has received it, and the reason otherwise. The returned error comes
// from the store.
func (s *Sender) End(o *Outgoing, err error) error {
	o.transfer.end(err)
	return o.view.Close()
}

// Interrupt keeps a snapshot whose connection was lost. If that exceeds MaxKept, the oldest snapshot is released.
// Errors come from the store.
func (s *Sender) Interrupt(o *Outgoing, reason error) error {
	o.transfer.interrupt(reason)
	at := s.transfers.now()
	o.interruptedAt = at
	s.cfg.ResumePolicy.After(s.cfg.ResumePolicy.Timeout, func() { _ = s.expire(o, at) })
	s.mu.Lock()
	defer s.mu.Unlock()

	s.mu.interrupted[o.to] = o
	if len(s.mu.interrupted) <= s.cfg.ResumePolicy.MaxKept {
		return nil
	}

	oldest := o
	for _, x := range s.mu.interrupted {
		if x.interruptedAt.Before(oldest.interruptedAt) {
			oldest = x
		}
	}

	delete(s.mu.interrupted, oldest.to)
	return s.End(oldest, errExpired)
}

func (s *Sender) takeInterrupted(to raft.MemberID) *Outgoing {
	s.mu.Lock()
	defer s.mu.Unlock()
	o := s.mu.interrupted[to]
	delete(s.mu.interrupted, to)
	return o
}

// expire releases a snapshot that was interrupted at the time at. It does nothing if the snapshot has been resumed
// since, even if it was then interrupted again.
func (s *Sender) expire(o *Outgoing, at time.Time) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.interrupted[o.to] != o || !o.interruptedAt.Equal(at) {
		return nil
	}
	delete(s.mu.interrupted, o.to)
	return s.End(o, errExpired)
}

// Close releases all interrupted snapshots. Errors come from the store.
func (s *Sender) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	var errs []error
	for _, o := range s.mu.interrupted {
		errs = append(errs, s.End(o, errExpired))
	}
	clear(s.mu.interrupted)
	return errors.Join(errs...)
}
