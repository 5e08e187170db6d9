package clientport

import (
	"sync"
	"time"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/server/etcdapi"
)

// maintenance implements etcdapi.Maintenance.
type maintenance struct {
	Backend
	size recentSize
}

// Status implements etcdapi.Maintenance.
func (m *maintenance) Status() etcdapi.Status {
	status := m.Runner.Status()
	stored := m.size.get()
	return etcdapi.Status{
		DBSize:      stored,
		DBSizeInUse: m.Disk.Store.UsedBytes(),
		DBSizeQuota: m.Disk.QuotaBytes(stored),
		NoSpace:     m.Runner.NoSpace(),
		Alarms:      m.Disk.Store.Alarms(),
		Unhealthy:   m.Readiness.Verdict().Unhealthy,
		Leader:      uint64(status.Leader),
		Index:       uint64(status.Commit),
		Applied:     uint64(status.Applied),
		Learner:     status.Suffrage(status.Self) == raft.SuffrageLearner,
	}
}

// maxSizeAge is how long Status requests share a measurement of the store's size. Measuring takes a fifth of a
// request's CPU time. Clients cannot tell the difference, because the size follows their writes only when the store
// flushes or compacts its files in the background.
const maxSizeAge = 10 * time.Millisecond

// recentSize keeps the result of measure for maxSizeAge.
type recentSize struct {
	measure func() int64

	mu       sync.Mutex
	bytes    int64
	measured time.Time
}

func (s *recentSize) get() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()

	if time.Since(s.measured) > maxSizeAge {
		s.bytes = s.measure()
		s.measured = time.Now()
	}
	return s.bytes
}
