package snapshot

import (
	"errors"
	"io"
	"sync"
	"time"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/store/kv"
)

// errExpired: a snapshot was interrupted and not resumed in time, another took its place, or this member stops.
var errExpired = errors.New("interrupted and not resumed")

// ResumePolicy says how long an interrupted snapshot is kept, on either side, and how many a sender keeps.
type ResumePolicy struct {
	// Timeout is how long an interrupted snapshot may be resumed.
	Timeout time.Duration
	// MaxKept is how many interrupted snapshots a sender keeps. Each pins a state of the store, whose files stay.
	MaxKept int
	// After calls a function later.
	After func(time.Duration, func())
}

// SenderConfig configures a Sender.
type SenderConfig struct {
	Cluster func() raft.ClusterID
	// Pin pins the newest state of the store, and says which position of the log it has. After an error nothing is
	// pinned.
	Pin func() (*kv.View, raft.LogStart, error)
	// NewID draws the identity of a snapshot.
	NewID func() ID
	// Name is a member's name, for log messages.
	Name         func(raft.MemberID) string
	ResumePolicy ResumePolicy
}

// Sender holds the snapshots that a member sends, at most one to each peer. A snapshot whose connection was lost is
// kept, to be resumed. It is safe for concurrent use.
type Sender struct {
	cfg       SenderConfig
	transfers *Transfers
	mu        struct {
		sync.Mutex
		interrupted map[raft.MemberID]*Outgoing
	}
}

// NewSender returns a sender that reports its snapshots in t.
func NewSender(cfg SenderConfig, t *Transfers) *Sender {
	s := &Sender{cfg: cfg, transfers: t}
	s.mu.interrupted = map[raft.MemberID]*Outgoing{}
	return s
}

// Outgoing is one snapshot for one peer, over all its connections.
type Outgoing struct {
	*Source
	to            raft.MemberID
	view          *kv.View
	transfer      *transfer
	interruptedAt time.Time
}

// Begin returns the snapshot to send to a peer that holds chunks of the snapshot held. That one is resumed if it is
// still kept and the log, which begins at first, still follows its state. Otherwise Begin pins the newest state.
// Errors: from the store and of SenderConfig.Pin.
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

// Send writes what the receiver lacks. pace is called before every chunk with its size: it may wait, and its error
// ends the connection. Errors as for Source.Send.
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

// End releases a snapshot. err says why the peer does not hold it, and is nil if it does. End returns the error of the
// store.
func (s *Sender) End(o *Outgoing, err error) error {
	o.transfer.end(err)
	return o.view.Close()
}

// Interrupt keeps a snapshot whose connection was lost. If too many are kept, the oldest is released. Errors as for
// End.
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

// expire releases a snapshot, unless it has been resumed since it was interrupted at that time.
func (s *Sender) expire(o *Outgoing, at time.Time) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.interrupted[o.to] != o || !o.interruptedAt.Equal(at) {
		return nil
	}
	delete(s.mu.interrupted, o.to)
	return s.End(o, errExpired)
}

// Close releases the interrupted snapshots. Errors as for End.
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
