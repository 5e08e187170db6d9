//go:build linux

package dropin

import "testing"

// This file tests the files of etcd 3.8, which is newer than the etcd that the other tests compare Raftsman with.

func TestNextVersion(t *testing.T) {
	begin(t)

	for _, count := range []string{"--snapshot-count=5", "--snapshot-count=100000"} {
		t.Run(count, func(t *testing.T) {
			t.Parallel()
			c := growCluster(t, etcd38, 3, count)
			c.compact()
			c.write()
			c.enableAuth()
			c.write()

			c.convert()
			c.requireAuth()
			c.requireEtcdLockedOut(etcd38)
			c.requireLedger()
		})
	}
}

func TestNextVersionSnapshot(t *testing.T) {
	begin(t)
	c := startCluster(t, etcd38, 1)
	saved := c.loseAfterSnapshot()

	only := c.members[0]
	only.remove(".")
	c.run(raftsman, "snapshot", "import", saved.path, "--data-dir="+only.dir, "--name="+only.name,
		"--initial-advertise-peer-urls="+only.peerURL())
	only.start(raftsman)
	only.awaitServing()

	c.requireEqual("the imported keys", only.keys(0), saved.keys)
}

func TestNextVersionRejectedMove(t *testing.T) {
	begin(t)
	checkReplayedRejectedMove(t, etcd38)
}
