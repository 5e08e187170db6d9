package node

import (
	"context"

	"raftsman.dev/node/backup/archive"
	"raftsman.dev/node/replication/membership"
	"raftsman.dev/node/server/admission"
	"raftsman.dev/node/server/admission/fair"
	"raftsman.dev/node/server/etcdapi"
	"raftsman.dev/node/version"
)

func (m *Member) newArchiver(local *membership.Local) *archive.Archiver {
	return archive.New(m.cfg.Archive, archive.Member{
		Name:         m.cfg.Name,
		Program:      m.cfg.Version,
		Store:        m.disk.Store,
		Purge:        m.runner.Purge,
		RetainBytes:  m.disk.Space.OptionalBytes,
		QuotaBytes:   m.cfg.QuotaBytes,
		Reserve:      m.reserveForBackup,
		Scratch:      m.disk.Space.Scratch(),
		Barrier:      m.runner.Barrier,
		LeaderTerm:   func() uint64 { return uint64(m.runner.Status().LeaderTerm()) },
		HasLeader:    func() bool { return m.runner.Status().Leader != 0 },
		Failed:       m.hasFailed.Load,
		Cluster:      func() string { return local.Cluster().String() },
		Abandoned:    m.abandonedClusters(),
		Clock:        m.clock.Now,
		DoubtsClock:  m.doubtsClock,
		OpenLocation: m.cfg.OpenLocation,
		Log:          m.cfg.Log,
	})
}

// doubtsClock reports whether the cluster's time is unconfirmed. Before version.ConfirmedTimes, peers may not answer
// time requests at all, so only a measured disagreement counts.
func (m *Member) doubtsClock() bool {
	r := m.clock.Read()
	return !r.IsConfirmed() && (r.IsMeasured || m.disk.Store.Version() >= version.ConfirmedTimes)
}

// abandonedClusters returns Config.AbandonedClusters as strings. Backups record these IDs, so that a restore prefers
// this cluster over the clusters that it replaced.
func (m *Member) abandonedClusters() (ids []string) {
	for _, id := range m.cfg.AbandonedClusters {
		ids = append(ids, id.String())
	}
	return ids
}

// reserveForBackup reserves request memory for a backup that the archiver takes, as for a snapshot that a client
// requests. It returns the size of the sort buffer, and a function that releases the memory.
func (m *Member) reserveForBackup(ctx context.Context) (sortBytes int, release func(), err error) {
	reserved, sortBytes := etcdapi.SnapshotMemory(m.servers.admission)
	account, err := m.servers.admission.Open(fair.User{Name: "backup archive", Class: fair.System}, nil)
	if err != nil {
		return 0, nil, err
	}
	if err := account.AwaitStreamMemory(ctx, reserved, admission.ResponseTimeout); err != nil {
		account.Close()
		return 0, nil, err
	}
	return sortBytes, account.Close, nil
}
