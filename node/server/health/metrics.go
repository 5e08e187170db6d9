package health

import (
	"net/http"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/replication/runner"
	"raftsman.dev/node/replication/storage"
	"raftsman.dev/node/replication/transport"
	"raftsman.dev/node/server/admission"
	"raftsman.dev/node/server/certs"
	"raftsman.dev/node/store/watch"
)

// Sources are the parts of a member whose counters are served as metrics.
type Sources struct {
	Disk      *storage.Disk
	Runner    *runner.Runner
	Transport *transport.Transport
	Quota     *admission.Quota
	Watch     *watch.Hub
	Certs     *certs.Keeper
	// Archive returns the state of the archive; nil if the member does not upload one.
	Archive func() *admin.Archive
}

// Metrics serves a member's metrics for Prometheus. Every value is read when it is scraped.
func Metrics(s Sources) http.Handler {
	r := registry{prometheus.NewRegistry()}
	r.MustRegister(
		collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
		tlsMetrics(s.Certs),
		archiveMetrics(s.Archive),
	)
	s.registerReplicaMetrics(r)
	s.registerPeerMetrics(r)
	s.registerSnapshotMetrics(r)
	s.registerDamageMetrics(r)
	s.registerDiskMetrics(r)
	s.registerClientMetrics(r)

	// A compressor takes about 1 MiB for each request, far more than the page.
	return promhttp.HandlerFor(r, promhttp.HandlerOpts{DisableCompression: true})
}

// registry registers metrics whose names begin with raftsman_.
type registry struct{ *prometheus.Registry }

func (r registry) counter(name, help string, read func() float64) {
	options := prometheus.CounterOpts{Namespace: "raftsman", Name: name, Help: help}
	r.MustRegister(prometheus.NewCounterFunc(options, read))
}

func (r registry) gauge(name, help string, read func() float64) {
	options := prometheus.GaugeOpts{Namespace: "raftsman", Name: name, Help: help}
	r.MustRegister(prometheus.NewGaugeFunc(options, read))
}

func (s Sources) registerReplicaMetrics(r registry) {
	r.counter("main_loop_turns_total",
		"Turns of the main loop. Each turn processes all input since the previous one.",
		func() float64 { return float64(s.Runner.Stats().Turns) })
	r.counter("forwarded_proposals_total",
		"Proposals that this member forwarded to a leader.",
		func() float64 { return float64(s.Runner.Stats().Forwarded) })
	r.counter("linearizable_reads_total",
		"Linearizable reads of clients that this member answered after waiting until its store was up to date.",
		func() float64 { return float64(s.Runner.Stats().Reads) })
	r.gauge("is_leader",
		"1 while this member leads.",
		func() float64 { return boolToFloat(s.Runner.Status().Leads()) })
	r.gauge("has_leader",
		"1 while this member knows a leader.",
		func() float64 { return boolToFloat(s.Runner.Status().Leader != 0) })
	r.gauge("term",
		"The Raft term that this member is in.",
		func() float64 { return float64(s.Runner.Status().Term) })
	r.gauge("commit_index",
		"The highest log index known to be committed.",
		func() float64 { return float64(s.Runner.Status().Commit) })
	r.gauge("applied_index",
		"The highest log index that the store has applied.",
		func() float64 { return float64(s.Runner.Status().Applied) })
	r.gauge("configuration_index",
		"The log index of the current membership.",
		func() float64 { return float64(s.Runner.Status().Config) })
	r.gauge("proposals_waiting",
		"Proposals of this member's clients that have no outcome yet.",
		func() float64 { return float64(s.Runner.Stats().Waiting) })
}

func (s Sources) registerPeerMetrics(r registry) {
	r.counter("peer_messages_sent_total",
		"Messages sent to other members.",
		func() float64 { return float64(s.Transport.Stats().Messages) })
	r.counter("peer_writes_total",
		"Writes to the connections to other members; several messages share one.",
		func() float64 { return float64(s.Transport.Stats().Writes) })
	r.counter("peer_sent_bytes_total",
		"Bytes sent to other members, without snapshots.",
		func() float64 { return float64(s.Transport.Stats().Bytes) })
}

func (s Sources) registerSnapshotMetrics(r registry) {
	r.counter("snapshots_installed_total",
		"Snapshots installed from a peer.",
		func() float64 { return float64(s.Runner.Stats().Installed) })
	r.counter("snapshot_sent_bytes_total",
		"Bytes of snapshots sent to other members.",
		func() float64 { return float64(s.Runner.Transfers().Totals().Sent) })
	r.counter("snapshot_received_bytes_total",
		"Bytes of snapshots received from other members.",
		func() float64 { return float64(s.Runner.Transfers().Totals().Received) })
	r.counter("snapshot_installed_bytes_total",
		"Bytes of snapshots that were installed. Other received bytes were discarded.",
		func() float64 { return float64(s.Runner.Transfers().Totals().Installed) })
	r.counter("snapshot_resumed_total",
		"Snapshots, sent or received, that were resumed after an interruption.",
		func() float64 { return float64(s.Runner.Transfers().Totals().Resumed) })
}

func (s Sources) registerDamageMetrics(r registry) {
	r.counter("repaired_entries_total",
		"Lost entries of the log that were recovered from a peer.",
		func() float64 { return float64(s.Runner.Status().Repaired) })
	r.gauge("lost_entries",
		"Entries of the log whose content was lost on disk and not recovered yet.",
		func() float64 { return float64(s.Runner.Status().Lost) })
	r.gauge("is_rebuilding",
		"1 while the store waits for a peer's snapshot.",
		func() float64 { return boolToFloat(s.Runner.Status().Rebuilding) })
	r.gauge("diverged",
		"1 while this member's state differs from the majority's; it serves no clients.",
		func() float64 { return boolToFloat(s.Runner.Status().IsDiverged()) })
	r.gauge("diverged_members",
		"Other members whose state differs from the majority's. Only the leader reports them.",
		func() float64 { return float64(s.Runner.Status().Differing) })
	r.gauge("attested_index",
		"The newest log index at which this leader found the same state on a majority of members.",
		func() float64 { return float64(s.Runner.Status().Agreed) })
	r.gauge("suspected_index",
		"The newest log index at which this leader found different states, and none of them on a majority of "+
			"members; 0 for none.",
		func() float64 { return float64(s.Runner.Status().DivergenceSuspected) })
}

func (s Sources) registerDiskMetrics(r registry) {
	r.counter("wal_fsyncs_total",
		"Synchronisations of the log for appended batches.",
		func() float64 { return float64(s.Disk.Log.Stats().Syncs) })
	r.counter("wal_entries_total",
		"Entries appended to the log.",
		func() float64 { return float64(s.Disk.Log.Stats().Entries) })
	r.counter("wal_bytes_total",
		"Bytes written to the log.",
		func() float64 { return float64(s.Disk.Log.Stats().Bytes) })
	r.gauge("wal_segments",
		"Segments of the log on disk.",
		func() float64 { return float64(s.Disk.Log.Stats().Segments) })
	r.gauge("store_compacted_revision",
		"The oldest revision that can be read.",
		func() float64 { return float64(s.Disk.Store.Compacted()) })
	r.gauge("store_revision",
		"The store's revision.",
		func() float64 { return float64(s.Disk.Store.Revision()) })
	r.gauge("store_size_bytes",
		"The store's size on disk.",
		func() float64 { return float64(s.Disk.Store.Size()) })
	r.gauge("disk_free_bytes",
		"Free bytes on the data directory's volume.",
		func() float64 { return float64(s.Disk.Space.Free()) })
	r.gauge("disk_size_bytes",
		"The size of the data directory's volume.",
		func() float64 { return float64(s.Disk.Space.Size()) })
	r.gauge("disk_low",
		"1 while this member's disk is low on space, 2 while it is out of space.",
		func() float64 { return boolToFloat(s.Disk.Space.State().Low) + boolToFloat(s.Disk.Space.State().Out) })
	r.gauge("no_space",
		"1 while commands that add data are rejected, because the leader's disk or too many disks are low on "+
			"space.",
		func() float64 { return boolToFloat(s.Runner.Status().Space.Low) })
}

func (s Sources) registerClientMetrics(r registry) {
	r.gauge("request_memory_bytes",
		"Memory of requests that are being processed and of responses that are not sent yet.",
		func() float64 { return float64(s.Quota.Used()) })
	r.counter("slow_clients_disconnected_total",
		"Connections that were closed because the client did not read its responses.",
		func() float64 { return float64(s.Quota.Disconnected()) })
	r.gauge("watchers",
		"Watchers of this member's clients.",
		func() float64 { return float64(s.Watch.Stats().Watchers) })
	r.gauge("watchers_behind",
		"Watchers that have not received all events up to the newest revision.",
		func() float64 { return float64(s.Watch.Stats().Behind) })
	r.counter("watch_events_total",
		"Events queued for watchers.",
		func() float64 { return float64(s.Watch.Stats().Events) })
	r.gauge("watch_queued_bytes",
		"Bytes of events that clients have not received yet.",
		func() float64 { return float64(s.Watch.Stats().QueuedBytes) })
}

func boolToFloat(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
