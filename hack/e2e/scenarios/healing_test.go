package scenarios

import (
	"context"
	"fmt"
	"strings"
	"testing"

	api "raftsman.dev/api/v1beta1"
)

// provisioner is the provisioner of the development cluster.
const provisioner = "raftsman.dev/devcluster"

func (s *suite) nodeOffForGood(t *testing.T) { s.loseNode(t, "node-off", false) }

func (s *suite) nodeOutOfService(t *testing.T) { s.loseNode(t, "node-out-of-service", true) }

// loseNode powers off the leader's node under load, until its member has been replaced. If the node is also marked as
// out of service, Kubernetes creates the Pod again, and cannot schedule it.
func (s *suite) loseNode(t *testing.T, namespace string, outOfService bool) {
	const taint = "node.kubernetes.io/out-of-service=nodeshutdown:NoExecute"
	c := s.newCluster(t, namespace, "healing", "{replicas: 3, replaceAfterNodeLoss: 45s}")
	id := c.awaitReady(t, 3).Status.ClusterID
	othersKept := s.demo().rememberIDs(t, 3) // that cluster has not asked for replacements

	node := s.spareNode(t)
	victim := c.ordinalOnNode(t, node)
	old := c.ids(t, 3)[victim]
	c.makeLeader(t, victim)

	back := undo(t, func() error {
		if outOfService { // it fails only if the taint was not set
			_, _ = s.k.Run(context.Background(), s.k.Kubectl, "taint", "node", nodeName(node), taint+"-")
		}
		return s.dev.StartNode(context.Background(), node)
	})
	defer back()

	r := c.load(t)
	r.during(lost, "leader's node powered off until its member is replaced", func() {
		if err := s.dev.StopNode(t.Context(), node); err != nil {
			t.Fatal(err)
		}
		if outOfService {
			s.kubectl(t, "taint", "node", nodeName(node), taint)
		}

		c.awaitReplaced(t, victim, old)
	})
	r.awaitWrites(300)
	r.stop()
	c.oneCluster(t, 3, id)

	back()
	s.demo().awaitReady(t, 3)
	othersKept()
}

// volumeFills fills one volume under load. The volumes are file systems in memory. The provisioner records their new
// size, and this test takes the part of a storage driver that resizes the file system.
func (s *suite) volumeFills(t *testing.T) {
	c := s.tightCluster(t)
	s.kubectl(t, "patch", "storageclass/tight", "-p", `{"allowVolumeExpansion":true}`)
	s.kubectl(t, "annotate", "pv", "tight-0", "tight-1", "tight-2", "pv.kubernetes.io/provisioned-by="+provisioner)
	c.patch(t, `{"spec":{"storage":{"maxSize":"256Mi"}}}`)
	c.awaitReady(t, 3)
	incarnations := c.incarnations(t, 3)

	r := c.load(t)
	r.during(planned, "a volume fills, and all grow from 96Mi to 256Mi", func() {
		s.leaveFree(t, 1, 22)
		c.claimsHave(t, "status.capacity.storage", "256Mi")
		for n := range 3 {
			s.onNode(t, n, "mount -o remount,size=256m /var/lib/tight")
		}

		c.awaitState(t, "all disks have room", func(live *api.RaftCluster) error {
			if is := condition(live, api.ConditionDegraded); is.Status != "False" {
				return fmt.Errorf("%s: %s", is.Reason, is.Message)
			}
			return nil
		})
		c.awaitReady(t, 3)
	})

	r.awaitWrites(300)
	r.requireSteadyWrites(r.stop())
	c.sameIncarnations(t, incarnations)
}

// classChanged changes the StorageClass under load: first to one that provides no volumes, then to one that does.
// The change does not begin while the spec retains the old volumes.
func (s *suite) classChanged(t *testing.T) {
	const class = `apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: %s}
provisioner: %s
volumeBindingMode: WaitForFirstConsumer
`
	s.apply(t, fmt.Sprintf(class, "unusable", "kubernetes.io/no-provisioner"))
	s.apply(t, fmt.Sprintf(class, "second", provisioner))

	c := s.newCluster(t, "class-changed", "moving", "{replicas: 3, storage: {retention: {whenScaled: Retain}}}")
	id := c.awaitReady(t, 3).Status.ClusterID
	from := len(s.seen.Of(c.namespace, c.name, 0))

	r := c.load(t)
	r.during(planned, "storageClassName changed twice", func() {
		c.patch(t, `{"spec":{"storage":{"storageClassName":"unusable"}}}`)
		c.awaitReadyMessage(t, api.ReasonInvalidSpec, "storage.retention.whenScaled is Retain")
		c.patch(t, `{"spec":{"storage":{"retention":{"whenScaled":"Delete"}}}}`)
		c.awaitState(t, "the first new member has no volume", func(live *api.RaftCluster) error {
			is := condition(live, api.ConditionReady)
			if is.Reason != api.ReasonPodBlocked || !strings.Contains(is.Message, "persistent volumes to bind") {
				return fmt.Errorf("%s: %s", is.Reason, is.Message)
			}
			return nil
		})

		c.patch(t, `{"spec":{"storage":{"storageClassName":"second"}}}`)
		c.claimsHave(t, "spec.storageClassName", "second")
		c.awaitReady(t, 3)
	})

	r.awaitWrites(300)
	r.requireSteadyWrites(r.stop())
	c.oneCluster(t, 3, id)
	for _, live := range s.seen.Of(c.namespace, c.name, from) {
		if live.Status.VotingMembers < 2 {
			t.Errorf("the cluster had only %d voters", live.Status.VotingMembers)
		}
	}
}

// claimsHave waits until a field of all three claims has a value.
func (c cluster) claimsHave(t *testing.T, field, value string) {
	t.Helper()
	c.until(t, fmt.Sprintf("all claims have %s %s", field, value), func(ctx context.Context) error {
		text, err := c.k.Run(ctx, c.k.Kubectl, "get", "pvc", "-n", c.namespace, "-l", api.LabelCluster+"="+c.name,
			"-o", "jsonpath={.items[*]."+field+"}")
		if err == nil && text != strings.Join([]string{value, value, value}, " ") {
			err = fmt.Errorf("they have %q", text)
		}
		return err
	})
}
