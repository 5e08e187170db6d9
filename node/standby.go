package node

import (
	"context"
	"time"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/migrate"
	"raftsman.dev/node/replication/membership"
	"raftsman.dev/node/replication/runner"
	"raftsman.dev/node/standby"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/wait"
)

func (m *Member) newMigration(local *membership.Local) *migrate.Service {
	// A leader that was killed during a migration has left the source's whole snapshot there.
	if err := m.dir.DeleteScratch(); err != nil {
		m.cfg.Log.Error(err, "cannot delete the temporary files of a migration")
	}

	return migrate.NewService(migrate.Member{
		Log:       runner.Commands{Runner: m.runner},
		Store:     m.disk.Store,
		Access:    &m.access,
		CheckTLS:  m.servers.certs.CheckClient,
		Cluster:   func() uint64 { return uint64(local.Cluster()) },
		Scratch:   m.dir.Scratch(),
		FreeBytes: func() int64 { return m.disk.Space.Free() - m.disk.Space.LowBound() },
		Logger:    m.cfg.Log,
	})
}

func (m *Member) newStandby(local *membership.Local) *standby.Service {
	return standby.New(m.cfg.Follow, standby.Member{
		Log:          runner.Commands{Runner: m.runner},
		Store:        m.disk.Store,
		Access:       &m.access,
		Cluster:      func() string { return local.Cluster().String() },
		Archive:      m.cfg.Archive,
		Archiver:     m.archiver,
		Migrate:      m.migration.Lead,
		Clock:        m.clock.Now,
		OpenLocation: m.cfg.OpenLocation,
		Logger:       m.cfg.Log,
	})
}

// role is the part of kv.Standby to which components must react at once.
type role struct {
	isStandby, isOpen bool
	requests          uint64
}

// noticeRole tells the components if the last batch has changed the cluster's role. It runs on the applier's goroutine.
func (m *Member) noticeRole(s kv.Standby) {
	now := role{isStandby: s.Active, isOpen: m.disk.Store.OpenToClients(), requests: s.Requests}
	if now == m.role {
		return
	}

	m.role = now
	m.standby.RoleChanged()
	m.leases.Wake()
	if now.requests > 0 {
		m.archiver.Wake()
	}
	if !now.isStandby {
		m.migration.SetSource(nil) // forget the credentials
		m.access.Forget()
	}
}

// switchClientPort opens or closes the client port as soon as the cluster's role changes. Waiting for the next health
// check would lengthen the pause of a switchover.
func (m *Member) switchClientPort() {
	for m.running.Err() == nil {
		wasStandby := m.disk.Store.IsStandby()
		unchanged, stop := m.standby.Until(m.running, func() bool { return m.disk.Store.IsStandby() != wasStandby })
		<-unchanged.Done()
		stop()
		if m.running.Err() == nil {
			m.servers.clients.HealthChecked()
		}
	}
}

// beginFollowing makes a new cluster a standby if the member has --follow.
func (m *Member) beginFollowing(ctx context.Context) error {
	if m.cfg.Follow.Location == "" {
		return nil
	}
	return m.standby.BeginNew(ctx, false)
}

// closedAsStandby returns a function that reports whether the cluster is a standby, or whether followAtStart may be
// about to make it one. An owner that returns with --follow must not acknowledge a single write.
func (m *Member) closedAsStandby() func() bool {
	store := m.disk.Store
	if m.cfg.Follow.Location == "" {
		return store.IsStandby
	}
	return func() bool {
		isChecked := m.isCheckedForSuccessor.Load() // read first, because it is set after the cluster has been closed
		s := store.Standby()
		return s.Active || s.Requests == 0 || !isChecked
	}
}

// followAtStart makes the cluster a standby if the member has --follow, unless the cluster has been promoted and has no
// successor. A promoted cluster therefore keeps serving with the same flags.
func (m *Member) followAtStart() {
	if m.cfg.Follow.Location == "" {
		return
	}

	// Check before the election, so that the usual start is no slower. The store may be behind, so check again later.
	mayBeReplaced, err := m.isReplaced()
	if err != nil {
		m.cfg.Log.Error(err, "cannot check whether a standby has replaced this cluster")
	}
	m.isCheckedForSuccessor.Store(!mayBeReplaced)
	if !m.awaitOpen() {
		return
	}

	for range wait.Backoff(m.running, time.Second, time.Minute) {
		err := m.runner.Barrier(m.running)
		s := m.disk.Store.Standby()
		mustFollow := s.Requests == 0
		if err == nil && !s.Active && !mustFollow && mayBeReplaced {
			mustFollow, err = m.isReplaced() // once a successor was seen, only the location can disprove it
		}
		if err == nil && mustFollow {
			m.cfg.Log.Info("closing the cluster to clients, because --follow is set")
			err = m.standby.Request(m.running, admin.RoleRequest{Standby: true})
		}
		if err == nil {
			m.isCheckedForSuccessor.Store(true)
			return
		}

		if m.running.Err() == nil {
			m.cfg.Log.Error(err, "cannot make the cluster a standby, retrying")
		}
	}
}

// successorTimeout is the longest that a location delays a start. A bucket must not keep a cluster from serving.
const successorTimeout = 5 * time.Second

func (m *Member) isReplaced() (bool, error) {
	ctx, cancel := context.WithTimeout(m.running, successorTimeout)
	defer cancel()
	return m.archiver.IsReplaced(ctx)
}

// leaseLog is the replicated log as the lease manager sees it. Clients cannot renew their leases while the cluster is
// closed, so no member may run the lease timers then.
type leaseLog struct {
	runner.Commands
	store *kv.Store
}

func (l leaseLog) LeaderTerm() uint64 {
	if l.store.IsStandby() || !l.store.OpenToClients() {
		return 0
	}
	return l.Commands.LeaderTerm()
}
