package scenarios

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"raftsman.dev/api/admin"
	"raftsman.dev/hack/e2e/lib/history"
)

const fresh = `apiVersion: v1
kind: Namespace
metadata:
  name: %[1]s
  labels: {pod-security.kubernetes.io/enforce: restricted}
---
apiVersion: raftsman.dev/v1beta1
kind: RaftCluster
metadata: {name: %[2]s, namespace: %[1]s}
spec: %[3]s
`

// newCluster is like newClusterWithDefaults, but its rolling updates do not pause between Pods, to save time. spec must
// be in braces.
func (s *suite) newCluster(t *testing.T, namespace, name, spec string) cluster {
	t.Helper()
	spec = strings.Replace(spec, "{", "{minReadySeconds: 0, ", 1)
	return s.newClusterWithDefaults(t, namespace, name, spec)
}

// newClusterWithDefaults creates a cluster in a new namespace, which is deleted when the scenario ends.
func (s *suite) newClusterWithDefaults(t *testing.T, namespace, name, spec string) cluster {
	t.Helper()
	s.deleteAfterwards(t, namespace)
	s.apply(t, fmt.Sprintf(fresh, namespace, name, spec))
	return cluster{suite: s, namespace: namespace, name: name}
}

// deleteAfterwards deletes a namespace when the test ends.
func (s *suite) deleteAfterwards(t *testing.T, namespace string) {
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
		defer cancel()
		_, err := s.k.Run(ctx, s.k.Kubectl, "delete", "namespace", namespace, "--ignore-not-found", "--timeout=110s")
		if err != nil {
			t.Error(err)
		}
	})
}

// sizeOne kills and deletes the only member. All acknowledged writes must still exist afterwards.
func (s *suite) sizeOne(t *testing.T) {
	c := s.newCluster(t, "size-one", "single", "{replicas: 1}")
	id := c.awaitReady(t, 1).Status.ClusterID
	before := c.ids(t, 1)
	r := c.load(t)
	r.during(outage, "the only member killed", func() {
		c.kill(t, c.pod(0).Name)
		r.awaitWrites(300)
	})
	c.awaitReady(t, 1)
	r.during(outage, "the only Pod deleted", func() {
		c.deleteAll(t)
		r.awaitWrites(300)
	})
	c.awaitReady(t, 1)

	from := len(s.seen.Of(c.namespace, c.name, 0))
	r.during(outage, "the only member restarted by the operator", func() {
		raft := c.plugin(t)
		uid := c.uids(t)[0]
		raft.expect(t, raft.command(t.Context(), "restart"), 0)
		c.kubectl(t, "wait", "-n", c.namespace, "raftcluster/"+c.name, "--for=condition=Ready=False")
		c.awaitReady(t, 1)
		if c.uids(t)[0] == uid {
			t.Error("the Pod was not restarted")
		}
		r.awaitWrites(300)
	})
	checkLooksRoutine(t, s.seen.Of(c.namespace, c.name, from))
	r.stop()
	c.oneCluster(t, 1, id)
	c.requireSameIDs(t, before)
}

func (s *suite) sizeFive(t *testing.T) { s.minority(t, 5, runningLoad.requireSteadyWrites) }

// sizeSeven does not check the rate of writes. Seven members and Kubernetes use up two cores, and the rate then depends
// on the machine.
func (s *suite) sizeSeven(t *testing.T) { s.minority(t, 7, runningLoad.requireNoLongGap) }

// minority kills the largest number of members that a cluster of the given size tolerates, the leader among them, at
// the same time. check judges the figures of the load.
func (s *suite) minority(t *testing.T, size int32, check func(runningLoad, history.Figures)) {
	c := s.newCluster(t, fmt.Sprintf("size-%d", size), "group", fmt.Sprintf("{replicas: %d}", size))
	id := c.awaitReady(t, size).Status.ClusterID
	n := int(size)
	before := c.ids(t, n)
	r := c.load(t)

	r.during(lost, fmt.Sprintf("%d of %d killed at once", n/2, n), func() {
		victims := []string{c.leader(t)}
		for i := 0; len(victims) < n/2; i++ {
			if p := c.pod(i).Name; p != victims[0] {
				victims = append(victims, p)
			}
		}
		c.kill(t, victims...)
		r.awaitWrites(600)
	})

	c.awaitReady(t, size)
	check(r, r.stop())
	c.oneCluster(t, n, id)
	c.requireSameIDs(t, before)
}

// sizes scales a cluster from one member to three and five, and back, under load.
func (s *suite) sizes(t *testing.T) {
	c := s.newCluster(t, "sizes", "elastic", "{replicas: 1}")
	id := c.awaitReady(t, 1).Status.ClusterID
	r := c.load(t)
	was := int32(1)

	for _, to := range []int32{3, 5, 3, 1} {
		r.during(planned, fmt.Sprintf("from %d to %d", was, to), func() { c.resize(t, to) })
		r.awaitWrites(200)
		was = to
	}

	r.requireSteadyWrites(r.stop())
	c.oneCluster(t, 1, id)
	c.awaitVolumes(t, 1)
}

// volumesWiped deletes the data of pod-0 and then of another member while they run, under load. Each is replaced by a
// member with a new ID, and pod-0 does not form a new cluster.
func (s *suite) volumesWiped(t *testing.T) {
	c := s.demo()
	id := c.awaitReady(t, 3).Status.ClusterID
	r := c.load(t)

	wipe := func(ordinal int) {
		old := c.members(t, 3, admin.StatusOptions{})[ordinal].MemberID
		c.wipe(t, ordinal)
		c.awaitReplaced(t, ordinal, old)
	}

	r.during(lost, "pod-0's volume wiped", func() { wipe(0) })
	r.during(lost, "another member's volume wiped", func() { wipe(c.follower(t)) })
	r.awaitWrites(300)
	r.stop()
	c.oneCluster(t, 3, id)
	c.requireEqualStates(t, 3)
	c.awaitVolumes(t, 3)
}
