package snapshot

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-logr/logr"

	"raftsman.dev/node/logging"
	"raftsman.dev/node/metrics"
	"raftsman.dev/node/raft"
)

// Direction specifies whether this member is sending or receiving a snapshot.
type Direction string

// The two directions.
const (
	ToPeer   Direction = "sending"
	FromPeer Direction = "receiving"
)

// logInterval is how often the progress of a transfer is logged.
const logInterval = 10 * time.Second

// Transfers tracks the snapshots that one member is sending and receiving, including interrupted transfers that may be
// resumed. It is safe for concurrent use.
type Transfers struct {
	now    func() time.Time
	logger logr.Logger
	saves  *metrics.Histogram
	syncs  *metrics.Histogram

	sent, received, installed, resumed atomic.Uint64
	mu                                 struct {
		sync.Mutex
		list []*transfer
	}
}

// NewTransfers returns an empty Transfers that reads the time from now.
func NewTransfers(now func() time.Time, logger logr.Logger) *Transfers {
	return &Transfers{
		now:    now,
		logger: logger,
		saves:  metrics.NewHistogram(metrics.Doubling(100*time.Millisecond, 16)),
		syncs:  metrics.NewHistogram(metrics.DiskBounds()),
	}
}

// Totals holds counters since the member started. Resumed counts transfers, and the other fields count bytes.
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

// Transfer describes the progress of one snapshot.
type Transfer struct {
	Peer          raft.MemberID
	Direction     Direction
	Index         raft.Index // the log index of the snapshot's state
	Bytes, Chunks uint64     // transferred so far
	Resumed       uint64     // how often the transfer was resumed after an interruption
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

// transfer tracks one snapshot across all the connections that it uses.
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
func (t *transfer) resume() {
	t.interrupted.Store(false)
	t.resumed.Add(1)
	t.all.resumed.Add(1)
	t.logger.Info("snapshot transfer resumed", "chunks", t.chunks.Load(), "bytes", t.bytes.Load())
}

// countChunk counts a chunk that was sent or received.
func (t *transfer) countChunk(bytes int) {
	t.bytes.Add(uint64(bytes))
	t.chunks.Add(1)
	if t.direction == ToPeer {
		t.all.sent.Add(uint64(bytes))
	} else {
		t.all.received.Add(uint64(bytes))
	}
	if now := t.all.now(); now.Sub(t.logged) >= logInterval {
		t.logged = now
		t.logger.Info("snapshot transfer in progress", t.logValues()...)
	}
}

func (t *transfer) logValues() []any {
	return []any{
		"chunks", t.chunks.Load(), "bytes", t.bytes.Load(), "seconds", int(t.all.now().Sub(t.began).Seconds()),
		"resumed", t.resumed.Load(),
	}
}

func (t *transfer) interrupt(err error) {
	t.interrupted.Store(true)
	logging.Warn(t.logger, "snapshot transfer interrupted", append(t.logValues(), "error", err.Error())...)
}

// end removes the transfer from the list. err is nil if the transfer succeeded.
func (t *transfer) end(err error) {
	message := ""
	if err != nil {
		message = err.Error()
	}
	t.logger.Info("snapshot transfer ended", append(t.logValues(), "error", message)...)
	t.all.mu.Lock()
	defer t.all.mu.Unlock()
	t.all.mu.list = slices.DeleteFunc(t.all.mu.list, func(y *transfer) bool { return y == t })
}
