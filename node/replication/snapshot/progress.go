package snapshot

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-logr/logr"

	"raftsman.dev/node/raft"
)

// Direction says which way a snapshot goes.
type Direction string

// The two directions.
const (
	ToPeer   Direction = "sending"
	FromPeer Direction = "receiving"
)

// logInterval is how often the progress of a transfer is logged.
const logInterval = 10 * time.Second

// Transfers lists the snapshots that one member sends and receives, including interrupted ones that may be resumed. It
// is safe for concurrent use.
type Transfers struct {
	now    func() time.Time
	logger logr.Logger

	sent, received, installed, resumed atomic.Uint64
	mu                                 struct {
		sync.Mutex
		list []*transfer
	}
}

// NewTransfers returns an empty list. now is the clock.
func NewTransfers(now func() time.Time, logger logr.Logger) *Transfers {
	return &Transfers{now: now, logger: logger}
}

// Totals holds counters since the start of the member. Resumed counts transfers, the others bytes.
type Totals struct{ Sent, Received, Installed, Resumed uint64 }

// Totals returns the counters.
func (t *Transfers) Totals() Totals {
	return Totals{
		Sent:      t.sent.Load(),
		Received:  t.received.Load(),
		Installed: t.installed.Load(),
		Resumed:   t.resumed.Load(),
	}
}

// Transfer reports one snapshot.
type Transfer struct {
	Peer          raft.MemberID
	Direction     Direction
	Index         raft.Index // of the state
	Bytes, Chunks uint64     // transferred so far
	Resumed       uint64     // how often it was resumed after an interruption
	IsInterrupted bool
}

// List returns the transfers that have not ended.
func (t *Transfers) List() []Transfer {
	t.mu.Lock()
	defer t.mu.Unlock()

	var all []Transfer
	for _, x := range t.mu.list {
		all = append(all, Transfer{
			Peer:          x.peer,
			Direction:     x.direction,
			Index:         x.index,
			Bytes:         x.bytes.Load(),
			Chunks:        x.chunks.Load(),
			Resumed:       x.resumed.Load(),
			IsInterrupted: x.interrupted.Load(),
		})
	}

	return all
}

// transfer is one snapshot, over all its connections.
type transfer struct {
	all           *Transfers
	peer          raft.MemberID
	direction     Direction
	index         raft.Index
	logger        logr.Logger
	began, logged time.Time
	bytes, chunks atomic.Uint64
	resumed       atomic.Uint64
	interrupted   atomic.Bool
}

func (t *Transfers) begin(direction Direction, peer raft.MemberID, name string, meta Meta) *transfer {
	now, at := t.now(), meta.LogStart.Position.Index
	x := &transfer{
		all:       t,
		peer:      peer,
		direction: direction,
		index:     at,
		began:     now,
		logged:    now,
		logger: t.logger.WithValues("snapshot", meta.ID.String(), "direction", string(direction), "peer", name,
			"index", uint64(at)),
	}

	x.logger.Info("snapshot transfer started")
	t.mu.Lock()
	defer t.mu.Unlock()

	t.mu.list = append(t.mu.list, x)
	return x
}

// resume records that the transfer continues after an interruption.
func (x *transfer) resume() {
	x.interrupted.Store(false)
	x.resumed.Add(1)
	x.all.resumed.Add(1)
	x.logger.Info("snapshot transfer resumed", "chunks", x.chunks.Load(), "bytes", x.bytes.Load())
}

// countChunk counts a chunk that was sent or received.
func (x *transfer) countChunk(bytes int) {
	x.bytes.Add(uint64(bytes))
	x.chunks.Add(1)
	if x.direction == ToPeer {
		x.all.sent.Add(uint64(bytes))
	} else {
		x.all.received.Add(uint64(bytes))
	}
	if now := x.all.now(); now.Sub(x.logged) >= logInterval {
		x.logged = now
		x.logger.Info("snapshot transfer in progress", x.logValues()...)
	}
}

func (x *transfer) logValues() []any {
	return []any{
		"chunks", x.chunks.Load(), "bytes", x.bytes.Load(), "seconds", int(x.all.now().Sub(x.began).Seconds()),
		"resumed", x.resumed.Load(),
	}
}

func (x *transfer) interrupt(err error) {
	x.interrupted.Store(true)
	x.logger.Info("snapshot transfer interrupted", append(x.logValues(), "error", err.Error())...)
}

// end removes the transfer from the list. err says why the snapshot was not transferred; nil: it was.
func (x *transfer) end(err error) {
	message := ""
	if err != nil {
		message = err.Error()
	}
	x.logger.Info("snapshot transfer ended", append(x.logValues(), "error", message)...)
	x.all.mu.Lock()
	defer x.all.mu.Unlock()
	x.all.mu.list = slices.DeleteFunc(x.all.mu.list, func(y *transfer) bool { return y == x })
}
