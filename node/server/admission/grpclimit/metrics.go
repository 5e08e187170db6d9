package grpclimit

import (
	"sync/atomic"

	"raftsman.dev/node/metrics"
)

// traffic counts the bytes of the messages that pass the codec.
type traffic struct {
	received atomic.Uint64
	sent     atomic.Uint64
}

// RegisterMetrics adds the metrics of the messages.
func (l *Limiter) RegisterMetrics(r *metrics.Registry) {
	r.Counter("etcd_network_client_grpc_received_bytes_total",
		"Bytes of gRPC messages received from clients, including requests that other members forward.",
		l.traffic.received.Load)
	r.Counter("etcd_network_client_grpc_sent_bytes_total",
		"Bytes of gRPC messages sent to clients, including responses to forwarded requests.",
		l.traffic.sent.Load)
}
