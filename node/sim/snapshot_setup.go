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
	// snapshotRate is the rate of all snapshots that leave a member, in bytes a second.
	snapshotRate = 64 << 10
)

// openTransfers lets a process send and receive snapshots with the production code.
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

// sent counts the snapshot chunks that a process has sent.
type sent struct {
	since, bytes int64
}

// checkRate checks that a chunk does not leave before the rate allows it. The throttle may run 50 ms ahead.
func (h *host) checkRate(due int64, size int) {
	if h.sent.since == 0 {
		h.sent.since = due
	}
	if earliest := h.sent.since + h.sent.bytes*second/snapshotRate - 50*millisecond; due < earliest-millisecond {
		h.w.fail("member %d sends a snapshot faster than %d bytes a second: %d bytes in %d us",
			h.id, snapshotRate, h.sent.bytes, due-h.sent.since)
	}
	h.sent.bytes += int64(size)
}
