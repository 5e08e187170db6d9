//go:build linux

package dropin

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"raftsman.dev/node/nodetest"
)

// This file tests snapshots of etcd's v2 store that are incomplete or wrong.

// TestEarlierTornSnapshot has the files of a member that was killed while it wrote a snapshot. This release records the
// snapshot in its log first, and starts from the previous snapshot.
func TestEarlierTornSnapshot(t *testing.T) {
	begin(t)
	c := growCluster(t, earlyEtcd34, 3, "--snapshot-count=10")
	c.putAndStop()

	snapshots, err := filepath.Glob(c.members[0].path("member/snap/*.snap"))
	nodetest.NoError(t, err)
	nodetest.NoError(t, os.Truncate(slices.Max(snapshots), 0))

	c.start(raftsman)
	c.requireConverted()
}

// TestReplayedRejectedMove makes etcd write a rejected move to a snapshot. etcd 3.7 does not validate the changes that
// it replays at a start, so a member that restarts before its next snapshot adopts the rejected URL.
func TestReplayedRejectedMove(t *testing.T) {
	begin(t)
	checkReplayedRejectedMove(t, etcd)
}

func checkReplayedRejectedMove(t *testing.T, program string) {
	prepare := func(t *testing.T) *cluster {
		t.Parallel()
		c := startCluster(t, program, 3)
		c.members[0].tryTakenURL()
		c.awaitServing()
		c.members[2].restart(program, "--snapshot-count=5")
		c.write()
		return c
	}

	t.Run("the database is right", func(t *testing.T) {
		c := prepare(t)
		c.putAndStop()
		c.start(raftsman)
		c.requireConverted()
	})

	// When a member publishes its name, the others write its whole record to their databases.
	t.Run("the database is wrong too", func(t *testing.T) {
		c := prepare(t)
		first := c.members[0]
		first.restart(program)
		c.putAndStop()
		c.requireRefusal("etcdctl member update")

		c.start(program)
		first.confirmURL()
		c.putAndStop()
		c.start(raftsman)
		c.requireConverted()
	})
}

func (m *member) restart(program string, flags ...string) {
	m.cluster.t.Helper()
	m.stop(syscall.SIGTERM)
	m.start(program, flags...)
	m.awaitServing()
}

// confirmURL sets the member's peer URL to the URL that it has.
func (m *member) confirmURL() {
	m.cluster.t.Helper()
	id := m.id()
	m.cluster.await(m.name+" has its own peer URL", func(ctx context.Context) error {
		_, err := m.client.MemberUpdate(ctx, id, []string{m.peerURL()})
		return err
	})
}
