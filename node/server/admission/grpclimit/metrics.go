package grpclimit

import (
	"sync/atomic"

	"raftsman.dev/node/metrics"
)

// Traffic counts the bytes of the gRPC messages that the server receives and sends.
type Traffic struct {
	received atomic.Uint64
	sent     atomic.Uint64
}

// RegisterMetrics registers the traffic metrics.
func (t *Traffic) RegisterMetrics(r *metrics.Registry) {
	r.Counter("etcd_network_client_grpc_received_bytes_total",
		"Bytes of gRPC messages received from clients, including requests that other members forward.",
		t.received.Load)
	r.Counter("etcd_network_client_grpc_sent_bytes_total",
		"Bytes of gRPC messages sent to clients, including responses to forwarded requests.",
		t.sent.Load)
}
