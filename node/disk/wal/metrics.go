package wal

import (
	"time"

	"raftsman.dev/node/metrics"
)

// RegisterMetrics registers the log's metrics.
func (l *Log) RegisterMetrics(r *metrics.Registry) {
	r.Histogram("etcd_disk_wal_fsync_duration_seconds",
		"Duration of one fdatasync of the log. Every write waits for it on a majority of members.",
		l.syncs)
	r.Counter("raftsman_wal_entries_total",
		"Entries appended to the log.",
		func() uint64 { return l.Stats().Entries })
	r.Histogram("etcd_disk_wal_write_duration_seconds",
		"Duration of writing one batch of records to the log, without the fdatasync.",
		l.writes)
	r.Gauge("etcd_disk_wal_write_bytes_total",
		"Bytes written to the log. The value only rises, although etcd declares it as a gauge.",
		func() float64 { return float64(l.Stats().Bytes) })
	r.Gauge("raftsman_wal_segments",
		"Segments of the log on disk.",
		func() float64 { return float64(l.Stats().Segments) })
}

// SyncTime returns the total duration of all syncs, including a sync that is still running. It is safe for concurrent
// use.
func (l *Log) SyncTime() time.Duration {
	if began := l.syncBegan.Load(); began != 0 {
		return l.syncs.Sum() + l.opts.Clock.Since(l.opened) - time.Duration(began)
	}
	return l.syncs.Sum()
}
