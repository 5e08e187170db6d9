package runner

import (
	"errors"
	"fmt"
	"time"

	"raftsman.dev/node/disk/wal"
	"raftsman.dev/node/logging"
	"raftsman.dev/node/outcome"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/replica"
	"raftsman.dev/node/wait"
)

// This file has the Runner's goroutines. The main loop (runReplica) runs the Raft core, the log writer (runWriter)
// appends to the log, the applier (runApplier) applies committed entries to the store, and runDiskWatch measures the
// free space. The main loop wakes the log writer and the applier through channels, and all goroutines send their
// results to the main loop through r.inbox.

// runReplica is the main loop. It owns the replica, so the Raft core needs no lock. It must never wait for a disk or a
// peer, because a blocked leader would send no heartbeats and its followers would start an election.
func (r *Runner) runReplica() {
	ticker := time.NewTicker(r.cfg.TickInterval)
	defer ticker.Stop()

	var in arrivals
	for {
		select {
		case <-r.running.Done():
			r.replica.Stop()
			return
		case <-ticker.C:
			r.replica.Tick()
			r.activity.Tick()
			r.recordTick(time.Now())
			r.watchApplier()
		case <-r.inbox.wake:
		}

		// Deliver all input before a single Pump starts the resulting work. This batches without a timer: a lone put is
		// sent immediately, and 100 puts that arrived during the last iteration are sent together.
		in = r.inbox.take(in)
		r.activity.BeginIteration(in.messages)
		in.deliver(r.replica)
		r.replica.Pump()
		r.counters.iterations.Add(1)
		r.publish()

		s := r.Status()
		r.activity.EndIteration(&s.BasicStatus, s.Applied)
		// A damaged store is moved aside (quarantined), and is deleted once its replacement has caught up.
		if r.disk.Recovered(s.Applied, s.Rebuilding) {
			r.loops.Go(r.deleteQuarantined)
		}
	}
}

// recordTick records the time of a tick, and counts late heartbeats. A leader sends heartbeats at every tick.
func (r *Runner) recordTick(now time.Time) {
	// A gap of two intervals means that a whole heartbeat was missed.
	if r.Status().Leads() && now.Sub(r.state.LastTick) >= 2*r.cfg.TickInterval {
		r.counters.lateHeartbeats.Add(1)
	}
	r.state.LastTick = now
}

// sealAfter is how long the log writer must be idle before it seals the log (see wal.Log.Seal). A seal is a small
// record which states that the last write was complete. Under load, each write states that about the previous write, so
// a seal would be wasted. The delay is short, because until the log is sealed, corruption of the last write cannot be
// distinguished from a torn write.
const sealAfter = 20 * time.Millisecond

// runWriter is the log writer's loop. A failed write or fsync is never retried, and stops the member.
func (r *Runner) runWriter() {
	seal := time.NewTimer(sealAfter)
	defer seal.Stop()
	for {
		select {
		case <-r.running.Done():
			return
		case job := <-r.logJobs:
			job()
			seal.Reset(sealAfter) // a compaction leaves segments to release, even if no write follows
		case <-seal.C:
			more, err := r.sealLog()
			if err != nil {
				r.env.StorageFailed(err)
				return
			}
			if more {
				seal.Reset(sealAfter)
			}
		case <-r.wakeWriter:
			// After the write, Reserve preallocates the next log segment.
			if err := errors.Join(r.writeAll(), r.disk.Reserve()); err != nil {
				r.env.StorageFailed(err)
				return
			}
			seal.Reset(sealAfter)
		}
	}
}

// sealLog performs the log maintenance that can wait until the log writer is idle: it seals the log, and frees part of
// the disk space of the segments that a compaction has removed. more reports whether space remains to be freed.
func (r *Runner) sealLog() (more bool, err error) {
	if err := r.disk.Log.Seal(); err != nil {
		return false, fmt.Errorf("seal the log: %w", err)
	}

	more, err = r.disk.Log.Release()
	if err != nil {
		return false, fmt.Errorf("seal the log: %w", err)
	}
	if r.disk.Space.State().Low {
		r.disk.Space.MeasureSoon() // commands may be waiting for the released space
	}
	return more, nil
}

// writeAll runs the replica's Writer until nothing is left to write. A full disk is not an error.
func (r *Runner) writeAll() error {
	// The flag "unwritten" makes runDiskWatch wake the log writer again, to retry a batch that did not fit.
	r.disk.Space.SetUnwritten(false)
	for {
		w, err := r.replica.Writer().Run()
		if errors.Is(err, wal.ErrNoSpace) {
			// The Writer keeps the batch, and it is retried after the next free-space measurement.
			r.disk.Space.SetUnwritten(true)
			r.disk.Space.NoteLogFull(err)
			return nil
		}
		if err != nil {
			return err
		}

		// Seq is the sequence number of the last batch that Run has written, or 0 if it has written none.
		if w.Seq == 0 && len(w.MessagesAfterPersist) == 0 {
			return nil
		}

		// Run has synced the log, so acks and votes may now be sent (Raft thesis §3.8). If a follower acknowledged an
		// entry before the sync and then lost power, the leader could commit an entry that no quorum has. Send them
		// from this goroutine, so that they do not wait for the main loop.
		if len(w.MessagesAfterPersist) > 0 {
			r.env.Send(w.MessagesAfterPersist)
		}

		// A leader counts its own copy toward the quorum only after this result (Raft thesis §10.2.1).
		if w.Seq != 0 {
			r.inbox.put(func(a *arrivals) { a.written = append(a.written, replica.WriteResult{Seq: w.Seq}) })
		}
	}
}

// runApplier is the applier's loop. While there is nothing to apply, it purges compacted history from the store.
func (r *Runner) runApplier() {
	quotaReached := r.disk.QuotaReached()
	for {
		select {
		case <-r.running.Done():
			return
		case <-r.wakeApplier:
		}

		if err := r.applyAll(); err != nil {
			r.env.StorageFailed(err)
			return
		}

		// Purging also writes to the disk. Skip it if the disk is full and the storage engine is compacting its files
		// to reclaim space, because those compactions need the remaining space.
		if r.reclaiming.Load() && r.disk.Space.State().Out {
			continue
		}

		// watched runs the function, and records its start and end so that a stuck applier can be detected.
		more, err := watched(r, r.replica.Applier().GC)
		if err != nil {
			r.env.StorageFailed(err)
			return
		}
		r.storeChanged.Notify()

		// Report a change at once, so that writes resume as soon as a compaction has made room.
		if reached := r.disk.QuotaReached(); reached != quotaReached {
			quotaReached = reached
			r.disk.Space.MeasureSoon()
		}

		// GC performs one bounded step. Looping here would keep committed entries waiting until all history is purged.
		if more {
			wait.Wake(r.wakeApplier)
		}
	}
}

// applyAll runs the replica's Applier until nothing is left to apply.
func (r *Runner) applyAll() error {
	for {
		began := time.Now()
		result, err := watched(r, r.replica.Applier().Run)
		if err != nil || result.Index == 0 {
			return err
		}

		r.noteApplyTime(time.Since(began))
		r.storeChanged.Notify() // each iteration also purges, and the applier may never become idle
		if result.Installed {
			r.counters.installed.Add(1)
		}
		r.inbox.put(func(a *arrivals) { a.applied = append(a.applied, result) })
	}
}

// runDiskWatch periodically measures the free disk space and reports it to the replica.
func (r *Runner) runDiskWatch() {
	var quota logging.Fault
	for {
		select {
		case <-r.running.Done():
			return
		case <-time.After(wait.Aligned(time.Second)):
		case <-r.disk.Space.MeasureRequested():
		}

		if _, err := r.disk.Space.Measure(); err != nil {
			r.cfg.Logger.Error(err, "cannot measure free disk space: using the last measurement")
			continue
		}
		r.logQuota(&quota)

		space := r.disk.Space.State()
		quotaReached := r.disk.QuotaReached()
		logRoom := r.disk.LogRoom()
		r.inbox.call(func(x *replica.Replica) {
			x.ReportSpace(space)
			x.ReportQuota(quotaReached)
			x.ReportLogRoom(logRoom)
		})
		if r.disk.Space.NeedsRetry() {
			wait.Wake(r.wakeWriter)
		}
		wait.Wake(r.wakeReclaimer)
	}
}

func (r *Runner) logQuota(fault *logging.Fault) {
	if !r.disk.QuotaReached() {
		fault.Clear(r.cfg.Logger, "the data is below the storage quota again")
		return
	}
	fault.Report(r.cfg.Logger, "the data has reached the storage quota: this member rejects writes that add data",
		"usedBytes", r.disk.QuotaUsedBytes(), "next", "delete keys and compact, or raise --quota-backend-bytes")
}

// NoSpace reports whether this member rejects commands that add data, because the cluster is low on space or because
// the member has reached its own quota.
func (r *Runner) NoSpace() bool { return r.Status().Space.Low || r.disk.QuotaReached() }

// QuotaReached reports whether this member has reached its own quota.
func (r *Runner) QuotaReached() bool { return r.disk.QuotaReached() }

// replicaEnv implements replica.Env. It starts the work that the replica requests.
type replicaEnv struct{ *Runner }

func (e replicaEnv) Send(msgs []raft.Message) {
	for i := range msgs {
		if f, ok := msgs[i].Body.(raft.Forward); ok {
			e.counters.forwarded.Add(uint64(len(f.Proposals)))
		}
	}
	e.env.Send(msgs)
}

func (e replicaEnv) WriterReady()  { wait.Wake(e.wakeWriter) }
func (e replicaEnv) ApplierReady() { wait.Wake(e.wakeApplier) }

func (e replicaEnv) Events(events []raft.Event) {
	for _, event := range events {
		e.activity.Event(event)
	}
	e.env.Events(events)
}

// Fetch reads old log entries on a separate goroutine, because the main loop must not wait for the disk.
func (e replicaEnv) Fetch(f raft.Fetch) {
	e.loops.Go(func() {
		span, err := e.disk.Log.Read(f.From, f.MaxBytes)
		if err != nil {
			logging.Warn(e.cfg.Logger, "cannot read old entries from the log",
				"peer", f.To.String(), "index", f.From, "error", err.Error())
			span = raft.Span{}
		}

		e.inbox.call(func(x *replica.Replica) { x.Fetched(f, span) })
	})
}

// CompactLog compacts the log once the entries to be removed are durable in the store.
//
// The store commits without syncing, and relies on the log after a crash. Suppose that the store has applied entry 900
// but flushed only up to 500. If the log were compacted up to 800 first, a power loss would lose entries 501 to 800.
func (e replicaEnv) CompactLog(start raft.LogStart) {
	e.storeWork.Go(func() {
		began := time.Now()
		err := e.disk.PrepareCompaction(start, e.cfg.Tuning.KeepEntries)
		e.counters.storeSaves.Observe(time.Since(began))
		if err == nil {
			err = e.runOnLogWriter(func() error { return e.disk.CompactLog(start) })
		}
		if errors.Is(err, outcome.ErrStopped) {
			return
		}

		e.inbox.call(func(x *replica.Replica) {
			if err := x.LogCompacted(start, err); err != nil {
				e.env.StorageFailed(err)
			}
		})
	})
}

func (e replicaEnv) MembershipChanged(m raft.Membership) {
	e.state.Membership = m
	e.env.MembershipChanged(m)
}

func (e replicaEnv) Removed() { e.env.Removed() }
