package runner_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/nodetest"
)

// TestIsolatedLeaderStepsDown: a leader that cannot reach the other members acknowledges no write, serves no
// linearizable read, steps down, and reports the reason.
func TestIsolatedLeaderStepsDown(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a", "b", "c")
	leader := cluster.Leader()
	kv := cluster.KV(leader)
	nodetest.Put(t, kv, "k", "before")

	for name := range cluster.Members() {
		if name != leader {
			cluster.Stop(name)
		}
	}

	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
	defer cancel()

	if _, err := kv.Put(ctx, &pb.PutRequest{Key: []byte("k"), Value: []byte("after")}); err == nil {
		t.Fatal("a write was acknowledged without a quorum")
	}

	nodetest.Eventually(t, "the step-down", func() error {
		if s := cluster.Status(leader); s.Role == admin.RoleLeader || s.StepDowns == 0 || s.LastStepDown == "" {
			return fmt.Errorf("role %s, %d step-downs, last %q", s.Role, s.StepDowns, s.LastStepDown)
		}
		return nil
	})

	if _, err := cluster.KV(leader).Range(ctx, &pb.RangeRequest{Key: []byte("k")}); err == nil {
		t.Error("a linearizable read was answered without a quorum")
	}
}
