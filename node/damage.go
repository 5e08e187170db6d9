package node

import (
	"context"
	"errors"
	"fmt"

	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/disk/wal"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/repair"
	"raftsman.dev/node/replication/transport"
	"raftsman.dev/node/version"
)

func (m *Member) newRepairService() *repair.Service {
	return repair.New(repair.Config{
		Dir:    m.dir,
		Disk:   m.disk,
		Runner: m.runner,
		Poll: func(ctx context.Context, q raft.Question, own raft.Membership) transport.PollResult {
			return m.transport.Poll(ctx, q, own) // the transport is created later
		},
		CheckInterval:   m.cfg.StoreCheckInterval,
		ElectionTimeout: m.cfg.ElectionTimeout,
		Restart:         m.fail,
		LastCopyAdvice:  m.lastCopyAdvice(),
		Logger:          m.cfg.Log,
	})
}

// lastCopyAdvice returns the instructions for a user whose member has damaged data, when no other member has a better
// copy.
func (m *Member) lastCopyAdvice() string {
	return newcluster.SalvageAdvice(m.cfg.Program, m.cfg.DataDir) + " (docs/guides/damaged-data.md)"
}

// finalizedAdvice is appended to a version.UnsupportedError.
const finalizedAdvice = "the data is intact, but a finalized upgrade cannot be rolled back"

// withAdvice extends a startup error with instructions for recovering the data without the help of other members.
func (m *Member) withAdvice(err error) error {
	switch {
	case version.IsUnsupported(err):
		return fmt.Errorf("data directory %s: %w; %s", m.cfg.DataDir, err, finalizedAdvice)
	case newcluster.IsDamage(err) && !errors.Is(err, datadir.ErrForeign):
		return fmt.Errorf("%w; %s", err, m.lastCopyAdvice())
	case errors.Is(err, wal.ErrMissing):
		return fmt.Errorf("%w; if no other member has the data, export it from the store with "+
			"`%s backup create --data-dir %s --to LOCATION`, or use `%[2]s new-cluster` (docs/guides/damaged-data.md)",
			err, m.cfg.Program, m.cfg.DataDir)
	}
	return err
}
