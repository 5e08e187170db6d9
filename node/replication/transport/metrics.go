package transport

import (
	"sync/atomic"
	"time"

	"raftsman.dev/node/metrics"
)

// peerMetrics holds the metrics for one peer. The help texts in RegisterMetrics describe them.
type peerMetrics struct {
	sentBytes     atomic.Uint64
	receivedBytes atomic.Uint64
	dropped       atomic.Uint64
	roundTrips    *metrics.Histogram
}

// newRoundTrips returns a histogram with etcd's buckets, 0.1 ms to 3.3 s.
func newRoundTrips() *metrics.Histogram {
	return metrics.NewHistogram(metrics.Doubling(100*time.Microsecond, 16))
}

// RegisterMetrics registers the peer connection metrics. A peer's series start at 0 and exist for as long as the peer
// is in the membership.
func (t *Transport) RegisterMetrics(r *metrics.Registry) {
	r.Counter("raftsman_peer_messages_sent_total",
		"Messages sent to other members.",
		t.messages.Load)
	r.Counter("raftsman_peer_writes_total",
		"Writes to the connections to other members; several messages share one.",
		t.writes.Load)

	byPeer := func(name, label, help string, read func(*peer) float64) {
		m := metrics.Metric{Name: name, Type: metrics.TypeCounter, Labels: []string{label}, Help: help}
		r.Register(m, func(s metrics.Series) {
			for _, p := range t.members() {
				s.Value(read(p), p.id.String())
			}
		})
	}
	byPeer("etcd_network_peer_sent_bytes_total", "To",
		"Bytes of messages sent to a member, without snapshots.",
		func(p *peer) float64 { return float64(p.metrics.sentBytes.Load()) })
	byPeer("etcd_network_peer_received_bytes_total", "From",
		"Bytes of messages received from a member, without snapshots.",
		func(p *peer) float64 { return float64(p.metrics.receivedBytes.Load()) })
	byPeer("etcd_network_peer_sent_failures_total", "To",
		"Messages to a member that were dropped, because it is not connected or its queue is full.",
		func(p *peer) float64 { return float64(p.metrics.dropped.Load()) })

	r.Register(metrics.Metric{
		Name:   "etcd_network_active_peers",
		Type:   metrics.TypeGauge,
		Labels: []string{"Local", "Remote"},
		Help:   "1 while this member (Local) has a connection to another member (Remote).",
	}, func(s metrics.Series) {
		local := t.cfg.Self().Member.String()
		for _, p := range t.members() {
			s.Value(metrics.BoolToFloat(p.status().Connected), local, p.id.String())
		}
	})

	r.Register(metrics.Metric{
		Name:   "etcd_network_peer_round_trip_time_seconds",
		Type:   metrics.TypeHistogram,
		Labels: []string{"To"},
		Help:   "Round-trip time to a member, measured on the connection that carries the heartbeats.",
	}, func(s metrics.Series) {
		for _, p := range t.members() {
			s.Histogram(p.metrics.roundTrips, p.id.String())
		}
	})
}

// members returns the peers that are in the membership.
func (t *Transport) members() (all []*peer) {
	t.mu.Lock()
	defer t.mu.Unlock()

	for _, p := range t.mu.peers {
		if p.isMember {
			all = append(all, p)
		}
	}
	return all
}
