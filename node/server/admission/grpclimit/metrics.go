package grpclimit

import (
	"sync/atomic"

	"raftsman.dev/node/metrics"
)

// Traffic counts the bytes of the messages that pass the codec.
type Traffic struct {
	received atomic.Uint64
	sent     atomic.Uint64
}

// RegisterMetrics adds the metrics of the messages.
func (t *Traffic) RegisterMetrics(r *metrics.Registry) {
	r.Counter("etcd_network_client_grpc_received_bytes_total",
		"Bytes of gRPC messages received from clients, including requests that other members forward.",
		t.received.Load)
	r.Counter("etcd_network_client_grpc_sent_bytes_total",
		"Bytes of gRPC messages sent to clients, including responses to forwarded requests.",
		t.sent.Load)
}
