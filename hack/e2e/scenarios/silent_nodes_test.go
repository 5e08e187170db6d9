package scenarios

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/hack/e2e/lib/load"
)

// onSeparateNodes is the spec of a cluster with an archive and one member on each node.
const onSeparateNodes = `{backup: {archive: {interval: 1s}, target: ` + s3Target + `}, podTemplate: {spec: {` +
	`topologySpreadConstraints: [{maxSkew: 1, topologyKey: kubernetes.io/hostname, ` +
	`whenUnsatisfiable: DoNotSchedule}]}}}`

const outOfService = "node.kubernetes.io/out-of-service"

// silentNodes switches the nodes of a majority off and on again while kubectl raft recover --yes is run again and
// again, and checks that no write is lost. It then switches them off for good, and recovers the cluster.
func (s *suite) silentNodes(t *testing.T) {
	defer s.upgrade(t) // even if the scenario fails
	s.upgrade(t, `nodeSelector.kubernetes\.io/hostname=`+nodeName(0))
	s.objectStore(t)

	c := s.inNamespace(t, "silent-nodes", name)
	c.runDocs(t, docCredentials)
	c.apply(t, fmt.Sprintf(fresh, c.namespace, c.name, onSeparateNodes))
	id := c.awaitReady(t, 3).Status.ClusterID
	c.putArchived(t, "state/everywhere")
	raft := c.plugin(t)

	powerOn := c.powerOffAfterWrite(t, "state/majority")
	raft.retryRecover(t, "may still have their data", "--accept-data-loss")

	// The nodes are declared as lost, but the archive has the write.
	s.kubectl(t, "taint", "node", nodeName(1), nodeName(2), outOfService+"=nodeshutdown:NoExecute")
	raft.retryRecover(t, "the archive is newer")
	s.kubectl(t, "taint", "node", nodeName(1), nodeName(2), outOfService+"-")

	var starting errgroup.Group
	starting.Go(powerOn)
	raft.retryRecover(t, "needs no recovery")
	if err := starting.Wait(); err != nil {
		t.Fatal(err)
	}

	if got := c.awaitReady(t, 3).Status.ClusterID; got != id {
		t.Errorf("after the nodes have returned, the cluster ID is %s, want %s", got, id)
	}
	c.checkState(t, "state/everywhere", "state/majority")

	raft.recoverWithoutNodes(t)
	c.checkState(t, "state/everywhere", "state/majority")
	s.demo().awaitReady(t, 3)
}

// powerOffAfterWrite writes and archives a key that the member on node 0 does not receive, and then powers the other
// nodes off. The returned function powers them on again.
func (c cluster) powerOffAfterWrite(t *testing.T, key string) (powerOn func() error) {
	t.Helper()
	survivor, leader := c.ordinalOnNode(t, 0), c.ordinalOnNode(t, 1)
	c.makeLeader(t, leader)
	if err := c.dev.Signal(t.Context(), c.pod(survivor), "STOP"); err != nil {
		t.Fatal(err)
	}

	// After its restart, the survivor may not know that its last entries are committed. The operator is sure that the
	// archive is newer only if it has more writes than these entries can hold.
	const writes = 5
	put := load.One{Endpoints: []string{c.memberURL(leader)}, Key: key, Value: "1"}
	for range writes {
		if a := c.doAsRoot(t, put); a.Error != "" {
			t.Fatal(a.Error)
		}
	}
	c.archivedUntil(t, time.Now())
	powerOn = c.powerOffMajority(t)

	// The survivor must not read the write from its sockets.
	if err := c.dev.Signal(t.Context(), c.pod(survivor), "KILL"); err != nil {
		t.Fatal(err)
	}
	return powerOn
}

// powerOffMajority powers off all nodes but node 0. The returned function powers them on again, and removes their
// out-of-service taints.
func (s *suite) powerOffMajority(t *testing.T) (powerOn func() error) {
	t.Helper()
	isOn := false
	powerOn = func() error {
		var errs []error
		for node := 1; node < nodes && !isOn; node++ {
			// The node may have no such taint.
			_, _ = s.k.Run(context.Background(), s.k.Kubectl, "taint", "node", nodeName(node), outOfService+"-")
			errs = append(errs, s.dev.StartNode(context.Background(), node))
		}
		isOn = true
		return errors.Join(errs...)
	}
	t.Cleanup(undo(t, powerOn))

	for node := 1; node < nodes; node++ {
		if err := s.dev.StopNode(t.Context(), node); err != nil {
			t.Fatal(err)
		}
	}
	return powerOn
}

// retryRecover runs kubectl raft recover --yes until its error contains a text. No attempt may begin a recovery.
func (p plugin) retryRecover(t *testing.T, refusal string, flags ...string) {
	t.Helper()
	p.until(t, "the recovery is rejected with "+refusal, func(ctx context.Context) error {
		out, err := p.command(ctx, "recover", append(flags, "--yes")...).CombinedOutput()
		if err == nil || strings.Contains(string(out), "All Pods now restart") {
			t.Fatalf("a recovery has begun, want a refusal with %q:\n%s", refusal, out)
		}
		if !strings.Contains(string(out), refusal) {
			_, reason, _ := strings.Cut(string(out), "kubectl raft: ")
			return fmt.Errorf("got the refusal %q", reason)
		}

		p.say("%s", out)
		return nil
	})
}

// recoverWithoutNodes powers two nodes off, declares them as out of service, and recovers the cluster. The nodes return
// once it serves clients, because the other members have no other place to run.
func (p plugin) recoverWithoutNodes(t *testing.T) {
	t.Helper()
	old := p.get(t).Status.ClusterID
	p.archivedUntil(t, time.Now())
	powerOn := p.powerOffMajority(t)
	p.retryRecover(t, "kubectl taint node "+nodeName(1)+" "+nodeName(2))

	p.kubectl(t, "taint", "node", nodeName(1), nodeName(2), outOfService+"=nodeshutdown:NoExecute")
	await := p.start(t, "recover", "--yes")
	p.say("%s", await("Possible data loss: .*members on out-of-service nodes.*"))
	await("All Pods now restart")
	p.checkNoKubectlManager(t, p.get(t))
	await("serves clients again")
	p.awaitCondition(t, api.ConditionReady, api.ReasonPodBlocked, "kubectl delete pvc")

	if err := powerOn(); err != nil {
		t.Fatal(err)
	}
	await("is recovered")
	if got := p.awaitReady(t, 3).Status.ClusterID; got == old {
		t.Errorf("the cluster ID is still %s, want a new one", got)
	}
}

// checkNoKubectlManager checks that Flux would not take over spec.recovery, as it does with all fields of a manager
// whose name begins with kubectl.
func (p plugin) checkNoKubectlManager(t *testing.T, live *api.RaftCluster) {
	t.Helper()
	for _, entry := range live.ManagedFields {
		ownsRequest := entry.Subresource == "" && strings.Contains(entry.FieldsV1.String(), "f:recovery")
		if ownsRequest && strings.HasPrefix(entry.Manager, "kubectl") {
			t.Errorf("spec.recovery has the field manager %s, want one that does not begin with kubectl", entry.Manager)
		}
	}
}
