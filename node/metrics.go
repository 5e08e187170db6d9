package node

import (
	"context"
	"time"

	"raftsman.dev/node/logging"
	"raftsman.dev/node/replication/wait"
	"raftsman.dev/node/server/health"
)

// registerMetrics adds the metrics of all components except the client port, which adds its own when it starts.
func (m *Member) registerMetrics() {
	m.disk.RegisterMetrics(m.metrics)
	m.runner.RegisterMetrics(m.metrics)
	m.repair.RegisterMetrics(m.metrics)
	m.transport.RegisterMetrics(m.metrics)
	m.watch.RegisterMetrics(m.metrics)
	m.readiness.RegisterMetrics(m.metrics)
	m.servers.admission.RegisterMetrics(m.metrics)
	m.servers.certs.RegisterMetrics(m.metrics)
	health.RegisterArchiveMetrics(m.metrics, m.archiver.Status)
}

// keyCountPause is the pause after each few thousand keys of a count. It leaves most of a processor to clients.
const keyCountPause = 10 * time.Millisecond

// countKeys counts the keys of the store for its metrics, if that is necessary.
func (m *Member) countKeys() {
	pause := func(ctx context.Context) error { return wait.Sleep(ctx, keyCountPause) }
	if err := m.disk.Store.CountKeys(m.running, pause); err != nil && m.running.Err() == nil {
		logging.Warn(m.cfg.Log, "cannot count the keys for the metrics", "error", err.Error())
	}
}
