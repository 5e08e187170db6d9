package scenarios

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/hack/e2e/lib/load"
)

// badImage sets an image that does not exist. This stops one member and no more, and the cluster recovers once the
// image is reverted.
func (s *suite) badImage(t *testing.T) {
	c := s.demo()
	kept, pods := c.rememberIDs(t, 3), c.uids(t)
	r := c.load(t)

	r.during(planned, "bad image, and its revert", func() {
		c.patch(t, `{"spec":{"image":"localhost/no-such-image:1"}}`)
		c.awaitCause(t, "localhost/no-such-image:1")

		r.awaitWrites(1500)
		left := slices.DeleteFunc(c.uids(t), func(uid string) bool { return !slices.Contains(pods, uid) })
		if len(left) != 2 {
			t.Errorf("%d Pods with the working image are left, want 2", len(left))
		}

		c.defaultImage(t)
		c.awaitReady(t, 3)
	})

	r.requireSteadyWrites(r.stop())
	kept()
}

// badImageAndCrashes kills both remaining members while a rolling update is stuck on an image that does not exist. The
// operator must leave their Pods alone, or the quorum would be lost until the image is reverted.
func (s *suite) badImageAndCrashes(t *testing.T) {
	c := s.demo()
	kept := c.rememberIDs(t, 3)
	original := c.uids(t)
	r := c.load(t)

	c.patch(t, `{"spec":{"image":"localhost/no-such-image:1"}}`)
	c.awaitCause(t, "localhost/no-such-image:1")
	stuck := c.uids(t)

	// The kubelet delays the second restart, so the operator is certain to see that both members are down.
	for round := range 2 {
		for i, uid := range stuck {
			if !slices.Contains(original, uid) {
				continue
			}
			// Right after a restart, the Pod's status may still name the previous container.
			s.until(t, "the member is killed", func(ctx context.Context) error {
				return c.dev.Signal(ctx, c.pod(i), "KILL")
			})
		}

		r.awaitWrites(300)
		if got := c.uids(t); !slices.Equal(got, stuck) {
			t.Fatalf("after crash %d: Pod UIDs = %v, want %v", round+1, got, stuck)
		}
	}

	c.defaultImage(t)
	c.awaitReady(t, 3)
	r.stop()
	kept()
}

// paused requests more replicas while the RaftCluster is paused.
func (s *suite) paused(t *testing.T) {
	c := s.demo()
	id := c.awaitReady(t, 3).Status.ClusterID
	pods := c.uids(t)
	r := c.load(t)

	r.during(planned, "growth ordered while paused", func() {
		c.patch(t, `{"spec":{"paused":true,"replicas":5}}`)
		c.awaitState(t, "paused", func(live *api.RaftCluster) error {
			is := condition(live, api.ConditionReady)
			if is.Reason != api.ReasonPaused || is.ObservedGeneration != live.Generation {
				return fmt.Errorf("Ready is %s because of %q", is.Status, is.Reason)
			}
			return nil
		})

		r.awaitWrites(1000)
		if now := c.uids(t); !slices.Equal(now, pods) {
			t.Errorf("the Pods changed while paused: they are %v, were %v", now, pods)
		}
	})

	r.during(planned, "unpaused: 3 to 5", func() {
		c.patch(t, `{"spec":{"paused":false}}`)
		c.awaitReady(t, 5)
	})
	r.during(planned, "and 5 to 3", func() { c.resize(t, 3) })
	r.requireSteadyWrites(r.stop())
	c.oneCluster(t, 3, id)
}

// put writes a key through the client Service.
func (c cluster) put(t *testing.T, key, value string) {
	t.Helper()
	c.client(t)
	if a := c.doAsRoot(t, load.One{Endpoints: []string{c.service()}, Key: key, Value: value}); a.Error != "" {
		t.Fatal(a.Error)
	}
}

// read returns the value of a key.
func (c cluster) read(t *testing.T, key string) string {
	t.Helper()
	a := c.doAsRoot(t, load.One{Endpoints: []string{c.service()}, Key: key})
	if a.Error != "" {
		t.Fatal(a.Error)
	}
	return a.Value
}

// deleteAndWait deletes the RaftCluster and waits until its Pods are gone and the given number of volumes is left.
func (c cluster) deleteAndWait(t *testing.T, volumes int) {
	t.Helper()
	c.kubectl(t, "delete", "raftcluster", "-n", c.namespace, c.name, "--timeout=60s")
	c.awaitNoPods(t, "the Pods of a deleted cluster are gone", c.namespace, "")
	c.awaitVolumes(t, volumes)
}

// recreatedWithVolumes deletes a RaftCluster that retains its volumes, and creates it again with the same name: it is
// the same cluster.
func (s *suite) recreatedWithVolumes(t *testing.T) {
	const spec = "{replicas: 3}"
	c := s.newCluster(t, "recreated-kept", "phoenix", spec)
	id := c.awaitReady(t, 3).Status.ClusterID
	before := c.ids(t, 3)
	c.put(t, "from/before", "v")
	c.deleteAndWait(t, 3)
	s.apply(t, fmt.Sprintf(fresh, c.namespace, c.name, spec))
	c.awaitReady(t, 3)
	c.oneCluster(t, 3, id)
	c.requireSameIDs(t, before)
	if got := c.read(t, "from/before"); got != "v" {
		t.Errorf("the key that was written before holds %q", got)
	}

	c.resize(t, 5) // it can still be scaled
	c.oneCluster(t, 5, id)
}

// recreatedEmpty deletes a RaftCluster with its volumes and creates it again with the same name: it is a new, empty
// cluster.
func (s *suite) recreatedEmpty(t *testing.T) {
	const spec = "{replicas: 3, storage: {retention: {whenDeleted: Delete}}}"
	c := s.newCluster(t, "recreated-empty", "lamb", spec)
	id := c.awaitReady(t, 3).Status.ClusterID
	c.put(t, "from/before", "v")
	c.deleteAndWait(t, 0)
	s.apply(t, fmt.Sprintf(fresh, c.namespace, c.name, spec))
	now := c.awaitReady(t, 3).Status.ClusterID
	if now == id {
		t.Errorf("the new cluster has the ID of the deleted one, %s", id)
	}

	c.oneCluster(t, 3, now)
	if got := c.read(t, "from/before"); got != "" {
		t.Errorf("the key of the deleted cluster holds %q", got)
	}
}

// claimOfEtcd creates a RaftCluster with the name of an etcd whose chart has left a claim behind. The status names the
// claim, which outlives the RaftCluster although its spec deletes volumes.
func (s *suite) claimOfEtcd(t *testing.T) {
	// A first cluster provides a bound claim of that name. Its metadata and its files are then removed.
	c := s.newCluster(t, "claim-of-etcd", "etcd", "{replicas: 1}")
	c.awaitReady(t, 1)
	c.deleteAndWait(t, 1)

	const claim = "pvc/data-etcd-0"
	s.kubectl(t, "label", "-n", c.namespace, claim, api.LabelCluster+"-")
	s.kubectl(t, "annotate", "-n", c.namespace, claim, api.AnnotationClaim+"-", api.AnnotationMember+"-")

	dir := c.disk(t, 0)
	removeEntries(t, dir)
	if err := os.MkdirAll(filepath.Join(dir, "data", "member"), 0o755); err != nil {
		t.Fatal(err)
	}

	describe := func() string {
		const fields = "jsonpath={.metadata.labels} {.metadata.ownerReferences} {.spec.resources}"
		return fmt.Sprint(s.kubectl(t, "get", "-n", c.namespace, claim, "-o", fields), entries(t, dir))
	}
	before := describe()

	const spec = "{replicas: 1, storage: {size: 2Gi, retention: {whenDeleted: Delete}}}"
	s.apply(t, fmt.Sprintf(fresh, c.namespace, c.name, spec))
	c.awaitReadyMessage(t, api.ReasonPodBlocked, "claim data-etcd-0 already existed")
	c.deleteAndWait(t, 0)

	if after := describe(); after != before {
		t.Errorf("the claim and its files are %s, and were %s", after, before)
	}
}
