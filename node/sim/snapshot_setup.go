package sim

import (
	"errors"
	"time"

	"github.com/go-logr/logr"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/replica"
	"raftsman.dev/node/replication/snapshot"
	"raftsman.dev/node/store/kv"
)

const (
	// resumeTimeout is how long an interrupted snapshot may be resumed.
	resumeTimeout = 20 * time.Second
	// maxKeptSnapshots is how many interrupted snapshots a sender keeps.
	maxKeptSnapshots = 2
	// snapshotRate limits the total rate at which a member sends snapshots, in bytes per second.
	snapshotRate = 64 << 10
)

// openTransfers creates the process's production snapshot sender and receiver, driven by virtual time.
func (h *host) openTransfers() {
	w := h.w
	now := func() time.Time { return time.UnixMicro(w.now) }
	all := snapshot.NewTransfers(now, logr.Discard())
	cluster := func() raft.ClusterID { return ourCluster }
	name := func(id raft.MemberID) string { return id.String() }

	resumePolicy := snapshot.ResumePolicy{
		Timeout: resumeTimeout,
		MaxKept: maxKeptSnapshots,
		After:   func(d time.Duration, f func()) { h.later(d.Microseconds(), f) },
	}

	h.throttle = snapshot.NewThrottle(snapshotRate, now)
	h.sender = snapshot.NewSender(snapshot.SenderConfig{
		Cluster:      cluster,
		Name:         name,
		ResumePolicy: resumePolicy,
		NewID:        func() snapshot.ID { return snapshot.ID(w.rng.Uint64() | 1) },
		Pin: func() (*kv.View, raft.LogStart, error) {
			view := h.store.View()
			start, err := replica.LogStartOf(view.Applied())
			if err != nil {
				return nil, raft.LogStart{}, errors.Join(err, view.Close())
			}
			return view, start, nil
		},
	}, all)

	h.receiver = snapshot.NewReceiver(snapshot.ReceiverConfig{
		Cluster:      cluster,
		Name:         name,
		ResumePolicy: resumePolicy,
		BeginImport:  func(snapshot.Meta) (*kv.Import, error) { return h.store.BeginImport() },
	}, all)
}

// sent counts the snapshot bytes that a process has sent since its first chunk.
type sent struct {
	since, bytes int64
}

// checkRate fails the run if a chunk that is sent at the time due would exceed snapshotRate. The throttle may run up to
// 50 ms ahead.
func (h *host) checkRate(due int64, size int) {
	if h.sent.since == 0 {
		h.sent.since = due
	}
	// earliest is the time at which the bytes sent so far are paid for at snapshotRate. One more millisecond allows for
	// rounding.
	if earliest := h.sent.since + h.sent.bytes*second/snapshotRate - 50*millisecond; due < earliest-millisecond {
		h.w.fail("member %d sends a snapshot faster than %d bytes a second: %d bytes in %d us",
			h.id, snapshotRate, h.sent.bytes, due-h.sent.since)
	}
	h.sent.bytes += int64(size)
}
