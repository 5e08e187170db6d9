package node

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/node/raft"
)

// olderVolumes starts a cluster and stops it twice. Between the stops clients write through every member. olderVolumes returns
// copies of the volumes from the first stop, and the newest term at the second one.
func (b *testCluster) olderVolumes(names ...string) (copies map[string]string, newest raft.Term) {
	b.t.Helper()
	b.bootstrap(nil, names...)
	older := map[string]string{}
	for _, name := range names {
		b.stop(name)
	}
	for _, name := range names {
		older[name] = copyDir(b.t, b.configs[name].DataDir)
		b.start(b.configs[name])
	}
	stopped := maps.Clone(b.members)
	for _, name := range names {
		b.awaitReady(name)
		for i := range 20 {
			put(b.t, pb.NewKVClient(b.dial(name)), fmt.Sprintf("lost/%s/%d", name, i), "v")
		}
	}
	for _, name := range names {
		b.stop(name)
	}
	for _, name := range names {
		newest = max(newest, stopped[name].runner.Status().Term)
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
	b := newTestCluster(t)
	older, _ := b.olderVolumes("a", "b", "c")
	replaceDir(t, b.configs["c"].DataDir, older["c"])
	b.start(b.configs["a"])
	b.start(b.configs["b"])
	b.awaitReady("a")
	b.awaitReady("b")
	b.start(b.configs["c"])
	b.awaitReady("c")
	b.checkWrites("later")
	b.awaitCount("c", 63)
}

// TestNewerVolumeAmongOlderOnes: the volumes of most members were rolled back to an older state. These members
// continue from it. The member with the newer volume has committed entries that the others lack: it stops with an
// error. No member panics. The test first brings the others to a newer term. Otherwise the member with the newer
// volume might be elected, and the others would stop.
func TestNewerVolumeAmongOlderOnes(t *testing.T) {
	b := newTestCluster(t)
	older, newest := b.olderVolumes("a", "b", "c")
	for _, name := range []string{"b", "c"} {
		replaceDir(t, b.configs[name].DataDir, older[name])
		b.start(b.configs[name])
	}
	for _, name := range []string{"b", "c"} {
		b.awaitReady(name)
	}
	for b.members[b.leader()].runner.Status().Term <= newest { // otherwise the newer member may still be elected
		if err := b.members[b.leader()].membership.Transfer(t.Context(), 0); err != nil {
			t.Log(err) // the loop tries again
		}
	}
	b.checkWrites("without the newer member")
	for range 2 { // nothing is recorded on disk: each start ends with the same error
		select {
		case err := <-b.start(b.configs["a"]).Failed():
			if !strings.Contains(err.Error(), "is committed here") || !strings.Contains(err.Error(), "raftsman new-cluster") {
				t.Errorf("the newer member stops with: %v", err)
			}
		case <-time.After(testTimeout):
			t.Error("the newer member does not stop")
		}
		b.stop("a")
	}
	b.checkWrites("after the newer member has stopped")
}
