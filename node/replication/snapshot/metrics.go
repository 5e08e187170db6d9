package snapshot

import (
	"slices"
	"time"

	"raftsman.dev/node/metrics"
)

// RegisterMetrics registers the metrics for sent and received snapshots.
func (t *Transfers) RegisterMetrics(r *metrics.Registry) {
	r.Counter("raftsman_snapshot_sent_bytes_total",
		"Bytes of snapshots sent to other members.",
		t.sent.Load)
	r.Counter("raftsman_snapshot_received_bytes_total",
		"Bytes of snapshots received from other members.",
		t.received.Load)
	r.Counter("raftsman_snapshot_installed_bytes_total",
		"Bytes of snapshots that were installed. Other received bytes were discarded.",
		t.installed.Load)
	r.Counter("raftsman_snapshot_resumed_total",
		"Snapshots, sent or received, that were resumed after an interruption.",
		t.resumed.Load)

	r.Flag("etcd_server_snapshot_apply_in_progress_total",
		"1 while this member receives and installs a peer's snapshot. It writes the chunks to a store as they arrive.",
		func() bool { return slices.ContainsFunc(t.List(), Transfer.isArriving) })
	r.Histogram("etcd_snap_db_save_total_duration_seconds",
		"Time from the beginning of a peer's snapshot until all of it is durable here, including interruptions.",
		t.saves)
	r.Histogram("etcd_snap_db_fsync_duration_seconds",
		"Duration of making a peer's snapshot durable after its last chunk has arrived.",
		t.syncs)
}

func (t Transfer) isArriving() bool { return t.Direction == FromPeer && !t.IsInterrupted }

// saved records the latency metrics once a received snapshot is durable. syncing is the time at which its last chunk
// had been written.
func (t *transfer) saved(syncing time.Time) {
	now := t.all.now()
	t.all.syncs.Observe(now.Sub(syncing))
	t.all.saves.Observe(now.Sub(t.began))
}
