package node

import "raftsman.dev/node/server/health"

// registerMetrics registers the metrics of all components except the client port, which registers its own metrics when
// it starts.
func (m *Member) registerMetrics() {
	m.metrics.RegisterFileDescriptors()
	m.disk.RegisterMetrics(m.metrics)
	m.runner.RegisterMetrics(m.metrics)
	m.repair.RegisterMetrics(m.metrics)
	m.transport.RegisterMetrics(m.metrics)
	m.clock.RegisterMetrics(m.metrics)
	m.watch.RegisterMetrics(m.metrics)
	m.readiness.RegisterMetrics(m.metrics)
	m.servers.admission.RegisterMetrics(m.metrics)
	m.servers.certs.RegisterMetrics(m.metrics)
	m.standby.RegisterMetrics(m.metrics)
	health.RegisterArchiveMetrics(m.metrics, m.archiver.Status)
}
