package storage

import (
	"cmp"
	"errors"
	"fmt"
	"sync/atomic"

	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/disk/extsort"
	"raftsman.dev/node/disk/wal"
	"raftsman.dev/node/logging"
	"raftsman.dev/node/raft"
)

// Bounds are how many bytes must be free on the volume: below Low it is low on space, below Out it is out of space.
// Zero stands for the default: an eighth of the volume, at most 1 GiB, and half of Low, at most a 16th of it.
type Bounds struct{ Low, Out int64 }

func (b Bounds) low(size int64) int64 { return cmp.Or(b.Low, min(size/8, 1<<30)) }
func (b Bounds) out(size int64) int64 { return cmp.Or(b.Out, min(size/16, b.low(size)/2)) }

// recovery returns the free space from which a volume that fell below a bound counts as recovered. It is a quarter
// more, so that the state does not change back and forth at the bound.
func recovery(bound int64) int64 { return bound + bound/4 }

// evaluate returns the new state of a volume; before is its previous state.
func (b Bounds) evaluate(before raft.Space, free, size int64) raft.Space {
	below := func(was bool, bound int64) bool { return free < bound || (was && free < recovery(bound)) }
	s := raft.Space{Low: below(before.Low, b.low(size)), Out: below(before.Out, b.out(size))}
	s.Low = s.Low || s.Out
	return s
}

// SegmentBytes is the size of the log's segments on a volume of that size: a 64th of it, 1 to 64 MiB.
func SegmentBytes(size int64) int64 { return min(max(size/64, 1<<20), 64<<20) }

// Space is the free space of the data directory's volume. One goroutine calls Measure; everything else is safe for
// concurrent use.
type Space struct {
	cfg     Config // of its Disk
	scratch *extsort.Scratch

	free, size       atomic.Int64
	low, out         atomic.Bool
	logFull          atomic.Bool // the log could not allocate its next segment
	unwritten        atomic.Bool // the log writer holds a batch for which there was no space
	measureRequested chan struct{}
	// Bytes appended to the log when the log writer last requested a measurement; only the log writer uses it.
	measuredAtBytes uint64

	// In bytes, see Disk.ReserveFor.
	reservedByDeletions atomic.Int64 // by the deletions in flight that are large or repair the cluster
	reservedByCommands  atomic.Int64 // by all other commands in flight
	expired             atomic.Int64 // by all expiries since the cluster is out of space, also those that have ended
}

// NewSpace returns the space of a volume that was not measured yet. Open does so for its Disk.
func NewSpace(cfg Config) *Space {
	scratch := &extsort.Scratch{
		FS:      cfg.FS,
		Dir:     cfg.Path,
		Reserve: func(size int64) int64 { return cfg.Bounds.low(size) / 2 * 3 },
		Logger:  cfg.Logger,
	}
	return &Space{cfg: cfg, scratch: scratch, measureRequested: make(chan struct{}, 1)}
}

// Scratch returns the space in which snapshots sort their keys. They only borrow it, so it counts as free, and no write
// is rejected because of it. On a volume of 1 GiB:
//
//	below 192 MiB   scratch files stop growing
//	below 160 MiB   they are evicted
//	below 128 MiB   the volume is low on space
func (s *Space) Scratch() *extsort.Scratch { return s.scratch }

// readFree returns the free bytes, including scratch files, and the size of the volume. It evicts the scratch files if
// the member is about to need their space.
func (s *Space) readFree() (free, size int64, err error) {
	free, size, err = s.cfg.FS.Free(datadir.MemberDir(s.cfg.Path))
	if err != nil {
		return 0, 0, err
	}

	borrowed := s.scratch.Bytes()
	if free < s.cfg.Bounds.low(size)/4*5 {
		s.scratch.Evict()
	}
	return free + borrowed, size, nil
}

// Measure reads the free space and returns the new state. If the file system returns an error, it returns that and the
// last state.
func (s *Space) Measure() (raft.Space, error) {
	before := s.State()
	free, size, err := s.readFree()
	if err != nil {
		return before, fmt.Errorf("read the free disk space of %s: %w", s.cfg.Path, err)
	}

	now := s.cfg.Bounds.evaluate(before, free, size)
	if s.logFull.Load() {
		now = raft.Space{Low: true, Out: true}
	}

	s.free.Store(free)
	s.size.Store(size)
	s.low.Store(now.Low)
	s.out.Store(now.Out)
	if now != before {
		values := []any{"state", now.String(), "free", free, "size", size,
			"lowBelow", s.cfg.Bounds.low(size), "outBelow", s.cfg.Bounds.out(size)}
		if now.Low {
			logging.Warn(s.cfg.Logger, "disk space changed", values...)
		} else {
			s.cfg.Logger.Info("disk space changed", values...)
		}
	}

	return now, nil
}

// State returns the state at the last measurement.
func (s *Space) State() raft.Space { return raft.Space{Low: s.low.Load(), Out: s.out.Load()} }

// Free returns the free bytes at the last measurement.
func (s *Space) Free() int64 { return s.free.Load() }

// Size returns the size of the volume at the last measurement.
func (s *Space) Size() int64 { return s.size.Load() }

// OptionalBytes returns how many bytes may be spent on data that the member could do without: a tenth of the volume, at
// most 4 GiB, and nothing while the volume is low on space.
func (s *Space) OptionalBytes() int64 {
	if s.State().Low {
		return 0
	}
	return min(s.Size()/10, 4<<30)
}

// LowBound returns the free space below which the volume is low on space.
func (s *Space) LowBound() int64 { return s.cfg.Bounds.low(s.size.Load()) }

// RecoveryBound returns the free space from which a volume that is low on space has enough again.
func (s *Space) RecoveryBound() int64 { return recovery(s.LowBound()) }

// OutBound returns the free space below which the volume is out of space.
func (s *Space) OutBound() int64 { return s.cfg.Bounds.out(s.size.Load()) }

// FlushBound returns the free space that flushes of the store leave to its compactions and to the log.
func (s *Space) FlushBound() int64 { return s.OutBound() / 2 }

// MeasureRequested returns a channel that delivers a value when free space should be measured at once.
func (s *Space) MeasureRequested() <-chan struct{} { return s.measureRequested }

// MeasureSoon requests an immediate measurement.
func (s *Space) MeasureSoon() {
	select {
	case s.measureRequested <- struct{}{}:
	default:
	}
}

// NeedsRetry reports whether the log writer must retry a write or the allocation of a segment after a measurement.
func (s *Space) NeedsRetry() bool { return s.unwritten.Load() || s.logFull.Load() }

// NoteLogFull reports whether err means that there was no space for the log. If so, the volume counts as out of space
// until Reserve succeeds.
func (s *Space) NoteLogFull(err error) bool {
	if !errors.Is(err, wal.ErrNoSpace) {
		return false
	}
	if !s.logFull.Swap(true) {
		s.cfg.Logger.Error(err,
			"the disk is full: this member appends only small entries to its log until there is free space")
		s.MeasureSoon()
	}
	return true
}

// SetUnwritten records whether the log writer holds a batch for which there was no space.
func (s *Space) SetUnwritten(kept bool) { s.unwritten.Store(kept) }

// measurementsPerBound is the number of measurements while the log grows by the size of the lower bound. A small volume
// could otherwise fill up between two periodic measurements.
const measurementsPerBound = 8

// Reserve frees a part of the disk space of removed segments and allocates the next segment. The log writer calls it
// after each write. If there is no space for a segment, Reserve returns nil and the volume counts as out of space. It
// returns any other error of the log, after which the member must stop.
func (d *Disk) Reserve() error {
	appended := d.Log.Stats().Bytes
	if appended-d.Space.measuredAtBytes >= uint64(d.Space.OutBound()/measurementsPerBound) {
		d.Space.measuredAtBytes = appended
		d.Space.MeasureSoon()
	}

	err := d.Log.Reserve()
	if d.Space.NoteLogFull(err) {
		return nil
	}
	if err != nil {
		return err
	}

	d.Space.logFull.Store(false)
	return nil
}
