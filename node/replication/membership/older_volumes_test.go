package membership_test

import (
	"fmt"
	"strings"
	"testing"

	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/raft"
)

// olderVolumes starts a cluster and stops it twice. Between the stops clients write through every member. olderVolumes
// returns copies of the volumes from the first stop, and the newest term at the second one.
func olderVolumes(
	t *testing.T,
	cluster *nodetest.Cluster,
	names ...string,
) (copies map[string]string, newest raft.Term) {
	t.Helper()
	cluster.Bootstrap(nil, names...)
	older := map[string]string{}
	cluster.Stop(names...)
	for _, name := range names {
		older[name] = nodetest.CopyDir(t, cluster.Config(name).DataDir)
		cluster.Restart(name)
	}

	stopped := cluster.Members()
	for _, name := range names {
		cluster.AwaitReady(name)
		for i := range 20 {
			nodetest.Put(t, cluster.KV(name), fmt.Sprintf("lost/%s/%d", name, i), "v")
		}
	}

	cluster.Stop(names...)
	for _, name := range names {
		newest = max(newest, stopped[name].Runner.Status().Term)
	}
	return older, newest
}

// TestWritesThroughAnOlderVolume: the volume of a member was rolled back to an older state, and no peer can detect
// it, because all have restarted. The member accepts writes. None of them is mistaken for a duplicate of an earlier
// proposal of this member.
//
// The other two members elect a leader first. One of them may lack the last committed entries, because they stopped one
// after the other. The rolled back member would vote for it, and the third member would then report a conflict.
func TestWritesThroughAnOlderVolume(t *testing.T) {
	t.Parallel()
	nodetest.SkipUnderRace(t)

	cluster := nodetest.NewCluster(t)
	older, _ := olderVolumes(t, cluster, "a", "b", "c")
	nodetest.ReplaceDir(t, cluster.Config("c").DataDir, older["c"])

	cluster.Restart("a")
	cluster.Restart("b")
	cluster.AwaitReady("a", "b")

	cluster.Restart("c")
	cluster.AwaitReady("c")
	cluster.CheckWrites("later")
	cluster.AwaitKeyCount("c", 63)
}

// TestNewerVolumeAmongOlderOnes: the volumes of most members were rolled back to an older state. These members
// continue from it. The member with the newer volume has committed entries that the others lack: it stops with an
// error. No member panics. The test first brings the others to a newer term. Otherwise the member with the newer
// volume might be elected, and the others would stop.
func TestNewerVolumeAmongOlderOnes(t *testing.T) {
	t.Parallel()
	nodetest.SkipUnderRace(t)

	cluster := nodetest.NewCluster(t)
	older, newest := olderVolumes(t, cluster, "a", "b", "c")
	for _, name := range []string{"b", "c"} {
		nodetest.ReplaceDir(t, cluster.Config(name).DataDir, older[name])
		cluster.Restart(name)
	}

	cluster.AwaitReady("b", "c")

	// Reach a later term than the newer member, which could otherwise still be elected.
	for cluster.Member(cluster.Leader()).Runner.Status().Term <= newest {
		if err := cluster.Member(cluster.Leader()).Membership.Transfer(t.Context(), 0); err != nil {
			t.Log(err) // the loop tries again
		}
	}

	cluster.CheckWrites("without the newer member")
	for range 2 { // nothing is recorded on disk: each start ends with the same error
		err := nodetest.AwaitFailure(t, cluster.Restart("a"))
		if !strings.Contains(err.Error(), "is committed here") ||
			!strings.Contains(err.Error(), "raftsman new-cluster") {
			t.Errorf("the newer member stops with: %v", err)
		}
		cluster.Stop("a")
	}

	cluster.CheckWrites("after the newer member has stopped")
}
