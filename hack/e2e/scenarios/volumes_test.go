package scenarios

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/hack/e2e/lib/load"
)

// reportedWithin is the maximum time until the status reports a lost quorum.
const reportedWithin = 30 * time.Second

// growVolumes increases storage.size under load. All volumes must grow, and no Pod may be replaced or restarted.
func (s *suite) growVolumes(t *testing.T) {
	c := s.demo()
	id := c.awaitReady(t, 3).Status.ClusterID
	before, incarnations := c.uids(t), c.incarnations(t, 3)
	size := c.get(t).Spec.Storage.Size
	was := size.String()
	size.Add(size)
	want := size.String()
	r := c.load(t)
	r.during(planned, fmt.Sprintf("storage.size from %s to %s", was, want), func() {
		c.patch(t, fmt.Sprintf(`{"spec":{"storage":{"size":%q}}}`, want))
		c.kubectl(t, "wait", "-n", c.namespace, "--for=condition=Ready", "raftcluster/"+c.name, "--timeout=4m")
	})

	c.until(t, "all volumes and the StatefulSet's template have "+want, func(ctx context.Context) error {
		text, err := c.k.Run(ctx, c.k.Kubectl, "get", "pvc", "-n", c.namespace, "-l", api.LabelCluster+"="+c.name, "-o",
			"jsonpath={.items[*].status.capacity.storage}")
		set, failed := c.k.Run(ctx, c.k.Kubectl, "get", "statefulset", "-n", c.namespace, c.name, "-o",
			"jsonpath={.spec.volumeClaimTemplates[0].spec.resources.requests.storage}")
		err = errors.Join(err, failed)
		if err == nil && (text != strings.Join([]string{want, want, want}, " ") || set != want) {
			err = fmt.Errorf("volumes %q, template %q", text, set)
		}
		return err
	})

	r.awaitWrites(300)
	c.awaitReady(t, 3)
	r.requireSteadyWrites(r.stop())
	c.samePods(t, before)
	c.sameIncarnations(t, incarnations)
	c.oneCluster(t, 3, id)
	c.resize(t, 5) // the re-created StatefulSet still creates Pods, with volumes of the new size
	c.awaitVolumes(t, 5)
	c.resize(t, 3)
	c.awaitVolumes(t, 3)
}

// incarnations returns the incarnations of the members by ID.
func (c cluster) incarnations(t *testing.T, n int) map[string]uint64 {
	t.Helper()
	all := map[string]uint64{}
	for _, m := range c.members(t, n, admin.StatusOptions{}) {
		all[m.MemberID] = m.Incarnation
	}
	return all
}

// sameIncarnations checks that the members are the same and that none has restarted.
func (c cluster) sameIncarnations(t *testing.T, before map[string]uint64) {
	t.Helper()
	if now := c.incarnations(t, len(before)); !maps.Equal(now, before) {
		t.Errorf("the incarnations of the members are %v, were %v", now, before)
	}
}

// volumesDamaged destroys the identity file on the volume of pod-0 and then of another member, under load. Each is
// replaced by a member with a new ID, and pod-0 does not form a new cluster.
func (s *suite) volumesDamaged(t *testing.T) {
	c := s.demo()
	id := c.awaitReady(t, 3).Status.ClusterID
	r := c.load(t)
	for _, ordinal := range []int{0, c.follower(t)} {
		old := c.members(t, 3, admin.StatusOptions{})[ordinal].MemberID
		r.during(lost, fmt.Sprintf("identity of %s damaged", c.pod(ordinal).Name), func() {
			c.damage(t, ordinal)
			c.awaitReplaced(t, ordinal, old)
		})
	}

	r.awaitWrites(300)
	r.stop()
	c.oneCluster(t, 3, id)
	c.awaitVolumes(t, 3)
}

// damage overwrites the identity file of a member and kills its container.
func (c cluster) damage(t *testing.T, ordinal int) {
	t.Helper()
	file := filepath.Join(c.disk(t, ordinal), "member", "identity")
	c.say("  damaging %s of %s", file, c.pod(ordinal).Name)
	if err := os.WriteFile(file, []byte("this was an identity once"), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := c.dev.Signal(t.Context(), c.pod(ordinal), "KILL"); err != nil {
		t.Fatal(err)
	}
}

// tight is a cluster with volumes of 96 MiB, one on each node.
const tight = `apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: tight}
provisioner: kubernetes.io/no-provisioner
volumeBindingMode: WaitForFirstConsumer
---
apiVersion: raftsman.dev/v1beta1
kind: RaftCluster
metadata: {name: tight, namespace: tight}
spec:
  replicas: 3
  storage: {storageClassName: tight, size: 96Mi}
`

const tightVolume = `apiVersion: v1
kind: PersistentVolume
metadata: {name: tight-%[1]d}
spec:
  capacity: {storage: 96Mi}
  accessModes: [ReadWriteOnce]
  persistentVolumeReclaimPolicy: Retain
  storageClassName: tight
  local: {path: /var/lib/tight}
  nodeAffinity:
    required:
      nodeSelectorTerms:
      - matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [node-%[1]d]}]
---
`

// tightCluster creates the cluster tight with its volumes, and waits until it is ready.
func (s *suite) tightCluster(t *testing.T) cluster {
	t.Helper()
	return s.clusterOnMounts(t, "mount -t tmpfs -o size=96m,mode=0777 tight /var/lib/tight")
}

// clusterOnMounts is tightCluster with the shell command that mounts /var/lib/tight on a node.
func (s *suite) clusterOnMounts(t *testing.T, mount string) cluster {
	t.Helper()
	s.client(t)
	s.restrict(t, "tight")
	text := ""
	for n := range 3 {
		s.onNode(t, n, "mkdir -p /var/lib/tight; "+mount)
		text += fmt.Sprintf(tightVolume, n)
	}

	c := cluster{suite: s, namespace: "tight", name: "tight"}
	t.Cleanup(func() { c.removeTightCluster(t) })
	s.apply(t, text+tight)
	c.awaitReady(t, 3)
	return c
}

// leaveFree fills the volume of the cluster tight on a node, except for a number of MiB.
func (s *suite) leaveFree(t *testing.T, node, mib int) {
	t.Helper()
	s.onNode(t, node, fmt.Sprintf("cd /var/lib/tight; rm -f ballast; free=$(df --output=avail -m . | tail -1); "+
		"head -c $(( (free-%d)*1048576 )) /dev/zero > ballast", mib))
}

// diskFull fills the volumes of a cluster. The status must report low disk space before writes are rejected. Then
// writes are rejected and reads still work. With free space, the cluster recovers. Its StorageClass does not support
// expansion, which must be reported on a request to grow.
func (s *suite) diskFull(t *testing.T) {
	c := s.tightCluster(t)
	put := func(key string) string {
		return c.doAsRoot(t, load.One{Endpoints: []string{c.service()}, Key: key, Value: "v"}).Error
	}

	leave := func(mib int) { // leaves the given number of free MiB on every volume
		for n := range 3 {
			s.leaveFree(t, n, mib)
		}
	}

	degraded := func(what, message string) {
		c.awaitState(t, what, func(live *api.RaftCluster) error {
			is := condition(live, api.ConditionDegraded)
			if is.Status != "True" || is.Reason != api.ReasonLowDiskSpace || !strings.Contains(is.Message, message) {
				return fmt.Errorf("Degraded is %s, %s: %s", is.Status, is.Reason, is.Message)
			}
			return nil
		})
	}

	leave(17)
	degraded("the disks are nearly full", "filling")
	if e := put("while/filling"); e != "" {
		t.Errorf("a put before writes are rejected: %s", e)
	}

	// A follower without space stops no writes, and falls behind.
	follower := c.followerNode(t)
	s.leaveFree(t, follower, 1)
	c.until(t, "the follower is unhealthy", func(context.Context) error {
		filler := load.One{Endpoints: []string{c.service()}, Key: "filler", Value: strings.Repeat("v", 100<<10)}
		c.doAsRoot(t, filler) // it fails if the Service has chosen that follower
		if condition(c.get(t), api.ConditionReady).Status == "True" {
			return errors.New("the cluster is ready")
		}
		return nil
	})
	c.awaitCause(t, "disk is full")

	leave(6)
	degraded("writes are rejected", "and writes are rejected")
	if e := put("while/full"); !strings.Contains(e, "space") {
		t.Errorf("a put without space: %q", e)
	}
	if a := c.doAsRoot(t, load.One{Endpoints: []string{c.service()}, Key: "while/filling"}); a.Value != "v" {
		t.Errorf("a get without space: %+v", a)
	}

	c.patch(t, `{"spec":{"storage":{"size":"192Mi"}}}`)
	c.awaitState(t, "the volumes cannot grow", func(live *api.RaftCluster) error {
		if is := condition(live, api.ConditionStalled); is.Reason != api.ReasonVolumeExpansionRefused {
			return fmt.Errorf("Stalled is %q: %s", is.Reason, is.Message)
		}
		return nil
	})

	c.patch(t, `{"spec":{"storage":{"size":"96Mi"}}}`)
	for n := range 3 {
		s.onNode(t, n, "rm -f /var/lib/tight/ballast")
	}

	c.awaitReady(t, 3)
	c.awaitState(t, "not degraded", func(live *api.RaftCluster) error {
		if is := condition(live, api.ConditionDegraded); is.Status != "False" {
			return fmt.Errorf("%s: %s", is.Reason, is.Message)
		}
		return nil
	})

	if e := put("with/space"); e != "" {
		t.Errorf("a put with space: %s", e)
	}
	c.checkAlarm(t)
}

// checkAlarm checks that the status reports an alarm that a client has activated.
func (c cluster) checkAlarm(t *testing.T) {
	if a := c.doAsRoot(t, load.One{Endpoints: []string{c.service()}, Alarm: true}); a.Error != "" {
		t.Fatalf("activate an alarm: %s", a.Error)
	}

	c.awaitState(t, "the alarm is reported", func(live *api.RaftCluster) error {
		if is := condition(live, api.ConditionDegraded); is.Reason != api.ReasonAlarmActive {
			return fmt.Errorf("%s: %s", is.Reason, is.Message)
		}
		return nil
	})
}

// removeTightCluster removes the cluster tight with its volumes.
func (c cluster) removeTightCluster(t *testing.T) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()

	for _, args := range [][]string{
		{"namespace", c.namespace},
		{"pv", "tight-0", "tight-1", "tight-2"},
		{"storageclass", "tight"},
	} {
		_, err := c.k.Run(ctx, c.k.Kubectl,
			append([]string{"delete", "--ignore-not-found", "--timeout=90s"}, args...)...)
		if err != nil {
			t.Error(err)
		}
	}

	for n := range 3 {
		_, err := c.dev.Run(ctx, "exec", "--node", fmt.Sprint(n), "--", "umount", "-l", "/var/lib/tight")
		if err != nil {
			t.Error(err)
		}
	}
}

// onNode runs a shell command in the mount namespace of a node.
func (s *suite) onNode(t *testing.T, node int, line string) {
	t.Helper()
	if text, err := s.dev.Run(t.Context(), "exec", "--node", fmt.Sprint(node), "--", "sh", "-ec", line); err != nil {
		t.Fatalf("run %q on node %d: %v: %s", line, node, err, text)
	}
}

// quorumLost suspends two of three members, the leader among them. The status must report the state of every disk
// within seconds, and the operator must repair nothing. When the members continue, so does the cluster.
func (s *suite) quorumLost(t *testing.T) {
	c := s.demo()
	id := c.awaitReady(t, 3).Status.ClusterID
	before := c.ids(t, 3)
	leader, other := c.leader(t), c.pod(c.follower(t)).Name
	left := slices.IndexFunc([]int{0, 1, 2}, func(i int) bool { n := c.pod(i).Name; return n != leader && n != other })
	stopped := []string{leader, other}
	c.say("  SIGSTOP to %v", stopped)

	for _, p := range stopped {
		if err := c.dev.Signal(t.Context(), c.podNamed(p), "STOP"); err != nil {
			t.Fatal(err)
		}
	}

	began := time.Now()
	c.awaitState(t, "QuorumLost", func(live *api.RaftCluster) error {
		is := condition(live, api.ConditionAvailable)
		if is.Status != "False" || is.Reason != api.ReasonQuorumLost {
			return fmt.Errorf("Available is %s, %s", is.Status, is.Reason)
		}
		return c.disksReported(live, left, before, stopped)
	})

	took := time.Since(began).Round(100 * time.Millisecond)
	c.say("  reported after %v", took)
	if took > reportedWithin {
		t.Errorf("the lost quorum was reported after %v, the limit is %v", took, reportedWithin)
	}

	for _, p := range stopped {
		if err := c.dev.Signal(t.Context(), c.podNamed(p), "CONT"); err != nil {
			c.say("  %s was restarted in the meantime: %v", p, err) // because its liveness probe failed
		}
	}

	c.awaitReady(t, 3)
	c.oneCluster(t, 3, id)
	c.requireSameIDs(t, before)
	for _, m := range c.get(t).Status.Members {
		if m.LastKnownState != nil {
			t.Errorf("%s still has the field lastKnownState in the status", m.Name)
		}
	}
}

// disksReported returns an error if the status does not report the state of all disks.
func (c cluster) disksReported(live *api.RaftCluster, left int, ids, stopped []string) error {
	says := condition(live, api.ConditionAvailable).Message
	for i, id := range ids {
		if !strings.Contains(says, "member "+id) {
			return fmt.Errorf("member %s of %s is missing in %q", id, c.pod(i).Name, says)
		}
	}

	for _, p := range stopped {
		if !strings.Contains(says, p+" does not answer") {
			return fmt.Errorf("the stopped %s is missing in %q", p, says)
		}
	}

	i := slices.IndexFunc(live.Status.Members, func(m api.MemberStatus) bool { return m.Name == c.pod(left).Name })
	if i < 0 {
		return fmt.Errorf("%s is not in the status", c.pod(left).Name)
	}

	r := live.Status.Members[i].LastKnownState
	if r == nil || r.Incarnation < 1 || r.Term < 1 || r.LastIndex < 1 || r.CommitIndex > r.LastIndex {
		return fmt.Errorf("%s has the field lastKnownState with %+v", c.pod(left).Name, r)
	}
	return nil
}
