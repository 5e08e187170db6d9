//go:build integration

package integration

import (
	"errors"
	"fmt"
	"maps"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1beta1"
)

// When a RaftCluster is deleted, its objects are deleted with it. Its volumes are kept or deleted, as the spec
// specifies.
func TestDeletionFollowsRetentionPolicy(t *testing.T) {
	for policy, wantClaims := range map[string]int{"Retain": 3, "Delete": 0} {
		t.Run(policy, func(t *testing.T) {
			c := newCluster(t, "{replicas: 3, storage: {retention: {whenDeleted: "+policy+"}}}")
			c.runOperator(t)
			id, originalIDs := c.waitReady(t).Status.ClusterID, c.suite.sim.memberIDs(c.namespace)
			c.kubectl(t, "delete", "raftcluster", "demo", "--wait=false")
			err := wait(t.Context(), waitLimit, "everything gone", func() error { return c.remainingObjects(t) })
			if err != nil {
				t.Fatal(err)
			}

			c.checkNoEvent(t, api.EventQuorumLost)
			c.waitCAsDeleted(t)

			err = wait(t.Context(), waitLimit, "the claims", func() error {
				if n := len(c.claims(t)); n != wantClaims {
					return fmt.Errorf("%d claims, want %d", n, wantClaims)
				}
				return nil
			})
			if err != nil {
				t.Fatal(err)
			}

			volumesKept := wantClaims > 0
			c.recreateAndCheckIDs(t, volumesKept, id, originalIDs)
		})
	}
}

// recreateAndCheckIDs applies the RaftCluster again. If the volumes were kept, it must have the same cluster ID and
// member IDs as before, and otherwise new IDs.
func (c *cluster) recreateAndCheckIDs(t *testing.T, kept bool, id string, originalIDs map[string]string) {
	t.Helper()
	c.setSpec(t, "replicas: 3")

	now := c.waitReady(t).Status.ClusterID
	c.checkSettledMembers(t, 3)
	if (now == id) != kept {
		t.Errorf("cluster ID = %s after %s, want the same ID: %t", now, id, kept)
	}

	for name, memberID := range c.suite.sim.memberIDs(c.namespace) {
		if (originalIDs[name] == memberID) != kept {
			t.Errorf("member ID of %s = %s after %s, want the same ID: %t", name, memberID, originalIDs[name], kept)
		}
	}
}

// remainingObjects returns an error while objects of the operator exist in the namespace.
func (c *cluster) remainingObjects(t *testing.T) error {
	for _, list := range []client.ObjectList{
		&appsv1.StatefulSetList{}, &corev1.PodList{}, &corev1.ServiceList{}, &policyv1.PodDisruptionBudgetList{},
	} {
		if err := c.suite.api.List(t.Context(), list, client.InNamespace(c.namespace)); err != nil {
			return err
		}
		if n := meta.LenList(list); n > 0 {
			return fmt.Errorf("%d of %T are left", n, list)
		}
	}
	return nil
}

// A RaftCluster is deleted without its objects. A new RaftCluster with the same name adopts them.
func TestOrphansAreAdopted(t *testing.T) {
	c := newCluster(t, "replicas: 3")
	c.runOperator(t)
	old, pods := c.waitReady(t), c.podUIDs(t)
	ca := string(c.caSecret(t).Data["member-ca.crt"])
	c.kubectl(t, "delete", "raftcluster/demo", "--cascade=orphan")
	c.setSpec(t, "replicas: 3")

	r := c.waitReady(t)
	if r.UID == old.UID {
		t.Error("the RaftCluster has its old UID, want a new object")
	}
	checkEqual(t, "ClusterID", r.Status.ClusterID, old.Status.ClusterID)
	if now := c.podUIDs(t); !maps.Equal(now, pods) {
		t.Errorf("Pod UIDs = %v, want the unchanged %v", now, pods)
	}
	if string(c.caSecret(t).Data["member-ca.crt"]) != ca {
		t.Error("the member CA was replaced, want it kept")
	}

	c.checkSettledMembers(t, 3)
}

// TestObjectsAreRestored checks that edits of the operator's fields are reverted and deleted objects are
// recreated.
func TestObjectsAreRestored(t *testing.T) {
	c := newCluster(t, "replicas: 3")
	c.runOperator(t)
	c.waitReady(t)
	c.kubectl(t, "patch", "service", "demo-peer", "--type=merge", "-p", `{"spec":{"publishNotReadyAddresses":false}}`)
	c.kubectl(t, "delete", "pdb", "demo")
	c.kubectl(t, "delete", "statefulset", "demo", "--cascade=orphan")

	err := wait(t.Context(), waitLimit, "all objects are restored", func() error {
		peers := &corev1.Service{}
		budget := &policyv1.PodDisruptionBudget{}
		set := &appsv1.StatefulSet{}
		demo := client.ObjectKey{Namespace: c.namespace, Name: "demo"}
		err := errors.Join(
			c.suite.api.Get(t.Context(), client.ObjectKey{Namespace: c.namespace, Name: "demo-peer"}, peers),
			c.suite.api.Get(t.Context(), demo, budget), c.suite.api.Get(t.Context(), demo, set))
		if err != nil {
			return err
		}

		if !peers.Spec.PublishNotReadyAddresses || *set.Spec.Replicas != 3 || set.DeletionTimestamp != nil {
			return fmt.Errorf("publishNotReadyAddresses = %t and replicas = %d, want true and 3 in a new StatefulSet",
				peers.Spec.PublishNotReadyAddresses, *set.Spec.Replicas)
		}

		return nil
	})
	if err != nil {
		t.Fatal(err)
	}

	c.waitReady(t)
	c.checkSettledMembers(t, 3)
}

// TestStatefulSetScaledByOthers checks that another client that scales the StatefulSet neither removes nor adds a
// member.
func TestStatefulSetScaledByOthers(t *testing.T) {
	c := newCluster(t, "replicas: 3")
	c.runOperator(t)
	c.waitReady(t)
	originalIDs := c.suite.sim.memberIDs(c.namespace)

	for _, n := range []string{"1", "2", "5"} {
		version := c.get(t).ResourceVersion
		c.kubectl(t, "scale", "statefulset/demo", "--replicas="+n)
		c.waitFor(t, "a reaction", func(r *api.RaftCluster) bool { return r.ResourceVersion != version })
		c.waitReady(t)
		c.checkSettledMembers(t, 3)
		c.checkSameMemberIDs(t, originalIDs)
	}
}

// A RaftCluster is deleted and recreated before its objects are gone, as with kubectl replace --force and Argo CD's
// Replace. The new RaftCluster waits for the deletion. If the volumes are deleted with the old RaftCluster, the result
// is a new cluster.
func TestImmediateRecreationWaitsForDeletion(t *testing.T) {
	for _, policy := range []string{"Retain", "Delete"} {
		t.Run(policy, func(t *testing.T) {
			spec := "{replicas: 3, storage: {retention: {whenDeleted: " + policy + "}}}"
			c := newCluster(t, spec)
			c.runOperator(t)
			for range 2 {
				old := c.waitReady(t)
				c.kubectl(t, "delete", "raftcluster", "demo")
				c.setSpec(t, spec)

				r := c.waitFor(t, "Ready again", func(r *api.RaftCluster) bool {
					return r.UID != old.UID && condition(r, api.ConditionReady).Status == metav1.ConditionTrue
				})
				c.checkSettledMembers(t, 3)
				if kept := policy == "Retain"; (r.Status.ClusterID == old.Status.ClusterID) != kept {
					t.Errorf("cluster ID = %s after %s, want the same ID: %t",
						r.Status.ClusterID, old.Status.ClusterID, kept)
				}
			}
		})
	}
}

// This test removes the label by which the operator's cache selects the StatefulSet. The operator restores the label,
// and continues to manage the cluster.
func TestLabelOfTheStatefulSetRemoved(t *testing.T) {
	c := newCluster(t, "replicas: 3")
	c.runOperator(t)
	c.waitReady(t)
	set := c.statefulSet(t)
	c.kubectl(t, "label", "statefulset/demo", api.LabelCluster+"-")

	err := wait(t.Context(), waitLimit, "the label is back", func() error {
		if now := c.statefulSet(t); now.Labels[api.LabelCluster] != "demo" || now.UID != set.UID {
			return fmt.Errorf("StatefulSet %s has the labels %v, want the cluster label on %s",
				now.UID, now.Labels, set.UID)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}

	c.scale(t, 5)
	c.waitFor(t, "five members", func(r *api.RaftCluster) bool {
		return r.Status.VotingMembers == 5 && r.Status.ReadyReplicas == 5
	})
}
