package sim

import (
	"fmt"
	"slices"
	"time"

	"raftsman.dev/node/replication/clustertime"
	"raftsman.dev/node/store/kv"
)

// This file skews and steps the hosts' wall clocks, and checks that every second converts to the right revision, or is
// refused. Only a minority of the clocks is ever wrong.

const (
	// epoch is the true time at the start of a run.
	epoch = 1_800_000_000 * time.Second
	// measureInterval is the time between two measurements of a peer's clock, as in package transport.
	measureInterval = 500 * millisecond
)

// wallClocks is what the simulator knows about the times of a run.
type wallClocks struct {
	// writes lists the acknowledged writes.
	writes []timedWrite
	// isUnchecked is set once a shrinking membership has left the wrong clocks in the majority.
	isUnchecked bool
}

// timedWrite is a write with the virtual times at which the client has sent it and has received the response.
type timedWrite struct {
	revision    kv.Revision
	sent, acked int64
}

// wallClock is a host's wall clock, which keeps its error across restarts.
type wallClock struct {
	err time.Duration
	// isUnreliable is set once the clock has been wrong. The peers may remember that error after its correction.
	isUnreliable bool
}

func duration(virtual int64) time.Duration { return time.Duration(virtual) * time.Microsecond }

// readClocks implements clustertime.Source.
func (h *host) readClocks() (wall, monotonic time.Duration) {
	return epoch + duration(h.w.now) + h.wallClock.err, duration(h.w.now)
}

// stepWallClock sets the host's wall clock to a wrong time, or corrects it.
func (h *host) stepWallClock() {
	w := h.w
	unreliable := w.selectHosts(func(other *host) bool { return other.wallClock.isUnreliable })
	if !h.wallClock.isUnreliable && len(unreliable) >= w.plan.Members/2 {
		return
	}

	const year = 365 * 24 * 3600 * second
	limit := pick(w, []int64{0, 3 * second, 20 * second, 90 * second, year})
	h.wallClock = wallClock{err: duration(w.between(-limit, limit)), isUnreliable: true}
	w.count("wall clock stepped")
	w.trace(h.id, "wall clock is wrong by %v", h.wallClock.err)
}

// measureClocks measures the clocks of the peers that the host reaches, and schedules the next measurement. The round
// trips have just ended, so they need no events of their own.
func (h *host) measureClocks() {
	w := h.w
	for _, peer := range w.runningHosts() {
		if peer == h || w.now < peer.pausedUntil || !w.net.connects(h, peer) {
			continue
		}

		roundTrip := w.between(0, 2*maxLatency)
		if !w.noFaults && w.chance(w.plan.Delay) {
			roundTrip = w.between(0, 3*second)
		}
		wall, _ := peer.readClocks()
		h.clusterTime.Record(peer.id, duration(w.now-roundTrip), wall-duration(w.between(0, roundTrip)))
	}
	h.later(measureInterval, h.measureClocks)
}

// unixTime returns the time for a command. It checks that a confirmed time is right.
func (h *host) unixTime() (seconds int64, isConfirmed bool) {
	w := h.w
	r := h.clusterTime.Read()
	isWrong := (time.Duration(r.Time.UnixNano()) - epoch - duration(w.now)).Abs() > clustertime.Tolerance

	switch {
	case !r.IsConfirmed():
		w.count("time unconfirmed")
	case isWrong && h.hasUnreliableMajority():
		w.clocks.isUnchecked = true
	case isWrong:
		w.fail("member %d confirms the wrong time %+v", h.id, r)
	case r.Offset.Abs() > clustertime.Tolerance:
		w.count("time corrected")
	}
	return r.Time.Unix(), r.IsConfirmed()
}

func (h *host) hasUnreliableMajority() bool {
	unreliable := h.w.selectHosts(func(voter *host) bool {
		return voter.wallClock.isUnreliable && slices.Contains(h.clockVoters, voter.id)
	})
	return len(unreliable) > len(h.clockVoters)/2
}

// checkTimes converts each second of the run to a revision, as `revert --to-time` does. Unless that is refused, the
// revision must include the writes that were acknowledged earlier, and no write that was sent later.
func (w *World) checkTimes(h *host) error {
	if !w.plan.Finalized || w.clocks.isUnchecked {
		return nil
	}
	view := h.store.View()
	defer view.Close()

	for at := int64(0); at <= w.now; at += second {
		boundary, err := view.RevisionBefore(unix(at), unix(w.now))
		if err != nil {
			return err
		}
		written, err := view.TimesOf([]kv.Revision{boundary.Last})
		if err != nil {
			return err
		}

		switch {
		case written[0] == 0: // the second is compacted, or precedes the first write
		case boundary.InDoubt != 0:
			w.count("second refused")
		default:
			w.count("second converted")
			if err := w.checkBoundary(view, at, boundary.Last); err != nil {
				return fmt.Errorf("second %d of the run converts to revision %d, but %w", at/second, boundary.Last, err)
			}
		}
	}
	return nil
}

func unix(virtual int64) int64 { return int64((epoch + duration(virtual)) / time.Second) }

func (w *World) checkBoundary(view *kv.View, at int64, last kv.Revision) error {
	tolerance := clustertime.Tolerance.Microseconds()
	for _, write := range w.clocks.writes {
		if write.acked < at-tolerance && write.revision > last {
			return fmt.Errorf("revision %d was acknowledged at %v", write.revision, duration(write.acked))
		}
		if write.sent > at+tolerance && write.revision <= last && !isMisplaced(view, write, last) {
			return fmt.Errorf("revision %d was sent at %v", write.revision, duration(write.sent))
		}
	}
	return nil
}

// isMisplaced reports whether the write has no time, and the store cannot know that it is as recent as it is. That is
// the limit that View.RevisionBefore documents: the write is compacted or begins the history, or a revision up to last
// that follows it was received more than kv.LateSeconds earlier.
func isMisplaced(view *kv.View, write timedWrite, last kv.Revision) bool {
	var revisions []kv.Revision
	for r := min(view.Compacted(), write.revision); r <= last; r++ {
		revisions = append(revisions, r)
	}
	written, err := view.TimesOf(revisions)
	if err != nil {
		return false
	}

	beginsHistory := true
	for i, r := range revisions {
		switch {
		case written[i] == 0:
		case r < write.revision:
			beginsHistory = false
		case r == write.revision:
			return false
		case beginsHistory || written[i] < unix(write.sent)-kv.LateSeconds:
			return true
		}
	}
	return false
}
