package scenarios

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"sync"
	"testing"
	"time"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// nodeFault is a pair of shell commands for the node of a member. Unlike a fault of a Pod, it outlasts a rollout.
type nodeFault struct {
	node  int
	begin string
	end   string
}

// egressDropped drops the connections that a follower opens to its peers, as an egress policy does.
func (s *suite) egressDropped(t *testing.T) {
	const rules = "table ip no_egress { chain out { type filter hook forward priority -150; " +
		"ip saddr %s/24 tcp dport 2380 drop; }; }" // all Pods of the node

	c := s.demo()
	c.awaitReady(t, 3)
	node := c.followerNode(t)
	address := c.kubectl(t, "get", "pod", "-n", c.namespace, c.pod(c.ordinalOnNode(t, node)).Name,
		"-o=jsonpath={.status.podIP}")

	c.rollWhileUnhealthy(t, admin.CauseNetwork, nodeFault{
		node:  node,
		begin: "nft '" + fmt.Sprintf(rules, address) + "'",
		end:   "nft delete table ip no_egress",
	})
}

// diskFrozen freezes the file system of a follower's volume.
func (s *suite) diskFrozen(t *testing.T) {
	// A tmpfs cannot be frozen. The loop device and the deleted image go away with the mount.
	c := s.clusterOnMounts(t, "cd /var/lib; truncate -s 512M tight.img; mkfs.ext4 -q tight.img; "+
		"mount -o loop tight.img tight; rm tight.img; chmod 777 tight")

	c.rollWhileUnhealthy(t, admin.CauseDisk, nodeFault{
		node:  c.followerNode(t),
		begin: "mountpoint -q /var/lib/tight; fsfreeze --freeze /var/lib/tight",
		end:   "fsfreeze --unfreeze /var/lib/tight",
	})
}

// followerNode returns the node of a follower.
func (c cluster) followerNode(t *testing.T) int {
	t.Helper()
	if c.pod(c.ordinalOnNode(t, 1)).Name == c.leader(t) {
		return 2
	}
	return 1
}

// rollWhileUnhealthy checks that a fault makes the cluster Degraded with member and cause, that a rollout stops no
// other member meanwhile, and that it completes after the fault without replacing a member.
func (c cluster) rollWhileUnhealthy(t *testing.T, cause admin.Cause, fault nodeFault) {
	t.Helper()
	const observed = 20 * time.Second // a rollout replaces a Pod in a few seconds

	victim := c.pod(c.ordinalOnNode(t, fault.node)).Name
	members := c.ids(t, 3)
	others := c.runningPodsExcept(t, victim)
	r := c.load(t)

	c.onNode(t, fault.node, fault.begin)
	heal := sync.OnceFunc(func() {
		_, err := c.dev.Run(context.Background(), "exec", "--node", fmt.Sprint(fault.node), "--", "sh", "-c", fault.end)
		if err != nil {
			t.Error(err)
		}
	})
	defer heal()

	c.awaitCondition(t, api.ConditionDegraded, api.ReasonMemberUnhealthy,
		fmt.Sprintf("%s is unhealthy (%s)", victim, cause))
	c.awaitCause(t, regexp.QuoteMeta(fmt.Sprintf("%s is unhealthy (%s)", victim, cause)))

	c.patchSpec(t, fmt.Sprintf(`{podTemplate: {metadata: {annotations: {e2e.raftsman.dev/roll: "%d"}}}}`,
		time.Now().Unix()))
	c.awaitCondition(t, api.ConditionProgressing, api.ReasonRollingUpdate, "waiting")
	letTimePass(t, observed)
	if now := c.runningPodsExcept(t, victim); !slices.Equal(now, others) {
		t.Errorf("while %s is unhealthy, the other Pods have changed from %v to %v", victim, others, now)
	}
	r.awaitWrites(100)

	heal()
	c.awaitReady(t, 3)
	r.stop()
	c.requireSameIDs(t, members)
	if slices.ContainsFunc(c.uids(t), func(uid string) bool { return slices.Contains(others, uid) }) {
		t.Error("the cluster is ready, but the rollout has not replaced every Pod")
	}
}

// runningPodsExcept returns the UIDs of the other members' Pods that are not being deleted.
func (c cluster) runningPodsExcept(t *testing.T, name string) (uids []string) {
	t.Helper()
	pods, err := c.k.Pods(t.Context(), c.namespace, api.LabelCluster+"="+c.name)
	if err != nil {
		t.Fatal(err)
	}

	for _, p := range pods {
		if p.Name != name && p.DeletionTimestamp == nil {
			uids = append(uids, string(p.UID))
		}
	}
	return uids
}
