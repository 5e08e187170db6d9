package sim

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"syscall"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/snapshot"
)

// snapshotTransfer simulates one connection over which a snapshot, or the rest of an interrupted snapshot, is sent. The
// production code writes the whole stream into a buffer and reads it on the other side. The simulator delivers the
// chunks one at a time, until the transfer completes, the connection breaks or one of the processes exits.
//
// Errors from production code go to host.stoppedBy, which returns false for nil. For any other error it returns true,
// after it has crashed that host, or has failed the run if no injected fault explains the error. World.count only
// records test coverage.
type snapshotTransfer struct {
	from, to       *host
	fromRun, toRun int
	requests       int // how often the sender's replica has requested this snapshot; each request gets a result
	wire           bytes.Buffer
	sender         *snapshot.Sender
	out            *snapshot.Outgoing
	in             *snapshot.Incoming
	departures     []int64 // for each chunk, the time at which the sender's throttle releases it
	corrupted      bool    // the next chunk was corrupted
	resumed        bool
	installing     bool
	broken         bool // the connection is broken
}

// SendSnapshot implements replica.Env.
func (h *host) SendSnapshot(to raft.MemberID) {
	if h.maybeCrash() {
		return
	}
	if s := h.transfers[to]; s != nil {
		s.requests++
		return
	}

	s := &snapshotTransfer{
		from:     h,
		to:       h.w.host(to),
		fromRun:  h.runID,
		sender:   h.sender,
		requests: 1,
	}

	h.transfers[to] = s
	h.w.count("snapshot begun")
	if x, _ := h.replica.Status().Membership.Find(to); x.Suffrage == raft.SuffrageLearner {
		h.w.count("learner further behind than the log reaches")
	}

	h.w.after(h.w.between(millisecond, 20*millisecond), s.open)
}

// injectFault may crash one end during the transfer, or break the connection.
func (s *snapshotTransfer) injectFault() {
	w := s.from.w
	w.maybeInject(3*w.plan.TargetedFault, 80*millisecond, func() {
		// The victim is the sender, the receiver or, in half of the cases, the connection (nil).
		end := pick(w, []*host{s.from, s.to, nil, nil})
		if !s.isConnected() || s.to.incoming == nil || s.installing {
			return
		}

		switch end {
		case nil:
			s.broken = true
		case s.to:
			w.count("receiver of a snapshot crashes between chunks")
			end.crash()
		default:
			end.crash()
		}
	})
}

// isConnected reports whether both processes are still running and can reach each other.
func (s *snapshotTransfer) isConnected() bool {
	return !s.broken && s.senderRuns() && s.receiverRuns() && s.from.w.net.connects(s.from, s.to)
}

// senderRuns and receiverRuns report whether the respective process has kept running since the transfer began.
func (s *snapshotTransfer) senderRuns() bool   { return s.from.runID == s.fromRun && s.from.up() }
func (s *snapshotTransfer) receiverRuns() bool { return s.to.runID == s.toRun && s.to.up() }

// open connects both ends and delivers the first chunk.
func (s *snapshotTransfer) open() {
	s.toRun = s.to.runID
	// The simulator may have silently altered a row in the sender's store, to test that members detect diverging
	// states. That state must not spread, so the transfer breaks, and the sender pauses until another member leads.
	if s.senderRuns() && s.from.alteration.active {
		s.from.pauseLeadership()
		s.broken = true
	}
	if !s.isConnected() || !s.connect() {
		s.fail(errBroken())
		return
	}
	s.injectFault()
	s.deliverChunk()
}

// connect performs the opening exchange. The receiver reports which chunks it already has, and the sender resumes that
// snapshot or starts a new one. It returns false if the receiver is busy or one of the processes has crashed.
func (s *snapshotTransfer) connect() bool {
	var hello bytes.Buffer
	held, err := s.to.receiver.Acquire(&hello)
	if errors.Is(err, snapshot.ErrBusy) {
		return false
	}

	s.to.incoming = s
	if err := errors.Join(err, s.writeChunks(&hello)); s.from.stoppedBy(err) {
		return false
	}

	s.in, err = s.to.receiver.Begin(s.from.id, &s.wire, held)
	if s.to.stoppedBy(err) {
		return false
	}

	s.resumed = s.in.HeldChunks().Chunks > 0
	if s.resumed {
		s.to.w.count("snapshot continued after an interruption")
		s.to.w.trace(s.to.id, "resumes a snapshot after %d chunks", held.Chunks)
	} else if held.Chunks > 0 {
		s.to.w.count("interrupted snapshot discarded")
	}

	return true
}

// writeChunks writes the chunks that the receiver lacks to the wire.
func (s *snapshotTransfer) writeChunks(hello io.Reader) error {
	h := s.from
	held, err := snapshot.ReadHeldChunks(hello)
	if err != nil {
		return err
	}

	b := h.replica.BasicStatus()
	s.out, err = h.sender.Begin(s.to.id, held.ID, b.First, b.Term)
	if err != nil {
		return err
	}

	return s.out.Send(&s.wire, held, func(size int) error {
		due := h.w.now + h.throttle.Take(size).Microseconds()
		h.checkRate(due, size)
		s.departures = append(s.departures, due)
		return nil
	})
}

// deliverChunk delivers one chunk, and checks that the receiver rejects it if and only if it was corrupted. It then
// installs the complete snapshot, or schedules the next chunk for the time at which the sender's throttle releases it.
func (s *snapshotTransfer) deliverChunk() {
	w := s.from.w
	if !s.isConnected() {
		w.count("snapshot cut off")
		s.fail(errBroken())
		return
	}

	s.corruptChunk()
	held := s.in.HeldChunks().Chunks
	more, err := s.in.Next()
	switch {
	case err != nil && s.corrupted && errors.Is(err, snapshot.ErrMalformed):
		w.count("snapshot rejected: a chunk was corrupted")
		s.fail(err)
	case s.to.isTooOld(err):
		// The receiver's release is too old for this snapshot, so upgrade it now. A real member would be rejected in
		// the next handshake. The simulated sender would instead retry, and each retry would charge a whole snapshot to
		// its throttle, which would delay snapshots to other members by minutes.
		s.fail(err)
		s.to.restartAs(true)
	case err != nil || s.corrupted:
		w.fail("member %d must reject a chunk of a snapshot if and only if it was corrupted (%v): %v",
			s.to.id, s.corrupted, err)
	case !more:
		s.install()
	case s.in.HeldChunks().Chunks != held+1:
		w.fail("member %d has received %d chunks of a snapshot, but would resume it after %d",
			s.to.id, held+1, s.in.HeldChunks().Chunks)
	default:
		delay := w.between(millisecond, 50*millisecond)
		if len(s.departures) > 0 {
			delay = max(delay, s.departures[0]-w.now)
			s.departures = s.departures[1:]
		}
		w.after(delay, s.deliverChunk)
	}
}

// corruptChunk may corrupt the next chunk on the wire.
func (s *snapshotTransfer) corruptChunk() {
	w := s.from.w
	rest := s.wire.Bytes()
	if !w.noFaults && len(rest) > 0 && w.chance(w.plan.CorruptChunk) {
		// A chunk has an 8-byte header, which starts with the length of its content.
		length := 8 + int(binary.LittleEndian.Uint32(rest)) // header and content; see package snapshot
		rest[w.rng.IntN(length)] ^= 1 << w.rng.IntN(8)
		s.corrupted = true
	}
}

// errBroken returns the error that both ends see when the connection is lost.
func errBroken() error { return fmt.Errorf("connection lost: %w", snapshot.ErrInterrupted) }

// fail aborts the transfer. After a lost connection, both sides keep their state so that the snapshot can be resumed.
func (s *snapshotTransfer) fail(reason error) {
	if s.receiverRuns() && s.to.incoming == s {
		s.to.incoming = nil
		s.to.receiver.Release()
		if s.in != nil {
			s.to.stoppedBy(s.to.receiver.Fail(s.in, reason))
		}
	}
	s.finish(reason)
}

// finish completes the sender's side, as Dispatcher.Send does. err is nil if the snapshot was installed. The result is
// reported once for each request from the sender's replica.
func (s *snapshotTransfer) finish(err error) {
	var at raft.Position
	if s.out != nil {
		at = s.out.Meta().LogStart.Position
		end := s.sender.End
		if errors.Is(err, snapshot.ErrInterrupted) && s.senderRuns() {
			end = s.sender.Interrupt
		}
		endErr := end(s.out, err)
		if s.senderRuns() {
			s.from.stoppedBy(endErr)
		}
	}

	if !s.senderRuns() {
		return
	}

	s.from.stepLater(0, func() {
		delete(s.from.transfers, s.to.id)
		for range s.requests {
			s.from.replica.SnapshotSent(s.to.id, at, err == nil)
		}
	})
}

// install makes the complete snapshot durable, passes it to the receiver's replica, and waits for the result.
func (s *snapshotTransfer) install() {
	s.installing = true
	err := s.in.Finish()
	if errors.Is(err, syscall.ENOSPC) && s.to.diskFault.flushFails {
		s.to.w.count("snapshot rejected: no space for it")
		s.fail(err)
		return
	}
	if s.to.stoppedBy(err) {
		s.fail(errBroken())
		return
	}

	// The receiver may crash in one of the steps that follow: before its core receives the snapshot, while the store
	// switches to it, or before the log has restarted.
	s.from.w.maybeInject(3*s.from.w.plan.TargetedFault, 5*millisecond, func() {
		if s.installing && s.receiverRuns() {
			s.from.w.count("receiver of a snapshot crashes as it is installed")
			s.to.crash()
		}
	})

	done := make(chan error, 1)
	s.to.stepLater(s.from.w.between(0, millisecond), func() {
		s.to.replica.InstallSnapshot(s.from.id, s.in.LogStart(), s.in.State(), done)
	})
	s.await(done)
}

// await polls for the result of the installation, and then completes the transfer on both sides.
func (s *snapshotTransfer) await(done chan error) {
	if !s.receiverRuns() {
		s.fail(errBroken())
		return
	}
	select {
	case err := <-done:
		s.installing, s.to.incoming = false, nil
		s.to.receiver.End(s.in, err)
		s.to.receiver.Release()
		if err == nil && s.resumed {
			s.to.w.count("snapshot resumed")
		}
		s.finish(err)
	default:
		s.from.w.after(5*millisecond, func() { s.await(done) })
	}
}
