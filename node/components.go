package node

import (
	"context"

	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/metrics"
	"raftsman.dev/node/replication/membership"
	"raftsman.dev/node/replication/runner"
	"raftsman.dev/node/replication/storage"
	"raftsman.dev/node/replication/transport"
	"raftsman.dev/node/server/certs"
	"raftsman.dev/node/server/health"
)

// Components are the parts of a member, for code in the same process that needs more than the ports offer. They
// belong to the member, which starts and stops them. If the member cannot use its data directory, only Config,
// Identity and Certs are valid.
type Components struct {
	Config   Config           // with the defaults and the advertised addresses filled in
	Identity datadir.Identity // as of the start
	Certs    *certs.Keeper

	Disk       *storage.Disk
	Runner     *runner.Runner
	Transport  *transport.Transport
	Membership *membership.Service
	Reports    membership.Reports
	Readiness  *health.Readiness
	Metrics    *metrics.Registry

	// PeerIdentity returns what the member says about itself in a handshake with a peer.
	PeerIdentity func() transport.Identity
}

// Components returns the parts of the member.
func (m *Member) Components() Components {
	return Components{
		Config:       m.cfg,
		Identity:     m.identity,
		Certs:        m.servers.certs,
		Disk:         m.disk,
		Runner:       m.runner,
		Transport:    m.transport,
		Membership:   m.membership,
		Reports:      m.reports(),
		Readiness:    m.readiness,
		Metrics:      m.metrics,
		PeerIdentity: m.peerIdentity,
	}
}

// PeerAddress returns the address at which the member listens for other members.
func (m *Member) PeerAddress() string { return m.ports.Peer.Addr().String() }

// MetricsAddress returns the address at which the member serves metrics and probes; "" if it has no such port.
func (m *Member) MetricsAddress() string { return m.ports.Metrics.Addr().String() }

// Abort stops the member at once, with the effects of SIGKILL on its disk and its peers: it does not transfer
// leadership, wait for requests or flush the store. It returns the errors of closing files and ports.
func (m *Member) Abort() error {
	var err error
	m.stopOnce.Do(func() {
		m.hasFailed.Store(true)
		err = m.halt(context.Background(), func() error { return m.disk.Store.Close() })
	})
	return err
}
