package snapshot

import "raftsman.dev/node/metrics"

// RegisterMetrics adds the metrics of the snapshots that go to and come from peers.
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
}
