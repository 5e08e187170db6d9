package node

import (
	"context"
	"errors"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/backup/migrate"
	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/server/adminport"
	"raftsman.dev/node/server/clientport"
	"raftsman.dev/node/server/health"
)

// migrationOrder is the operator's request that a member without a cluster copy another cluster.
type migrationOrder struct {
	cluster raft.ClusterID
	request admin.MigrateRequest
}

// beginMigration makes Run stop the member for a migration.
func (m *Member) beginMigration(cluster raft.ClusterID, request admin.MigrateRequest) {
	select {
	case m.migration <- migrationOrder{cluster, request}:
	default: // the operator repeats its request
	}
}

// runMigration fills the data directory of a stopped member, and serves only the admin and metrics ports meanwhile.
func runMigration(ctx context.Context, stopped *Member, order migrationOrder) error {
	m := newMember(stopped.cfg)
	m.identity = stopped.identity
	if err := m.prepare(); err != nil {
		return err
	}

	target := newcluster.Target{
		DataDir:     m.cfg.DataDir,
		Name:        m.cfg.Name,
		PeerAddress: m.cfg.AdvertisePeer,
		Cluster:     order.cluster,
		Closed:      true,
	}
	service := migrate.NewService(target, order.request, m.cfg.Log)

	node := adminport.MigratingMember{
		UnusableMember: adminport.UnusableMember{Identity: m.adminIdentity(), Problem: adminport.ErrMigrating.Error()},
		Cluster:        order.cluster,
		Migration:      service,
	}
	probes := health.MigratingMember(adminport.ErrMigrating, clientport.Versions())
	m.serveAdminAndMetrics(node, newPages(probes), probes)

	// Clients that are already pointed at this member must fail at once, not wait for an answer.
	err := m.ports.Client.Close()
	service.Run(ctx)
	return errors.Join(err, m.Stop(context.Background()))
}
