package scenarios

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/hack/e2e/lib/load"
)

// roll changes the Pod template under load. Every Pod is replaced, one after the other and the leader last, with little
// effect on clients.
func (s *suite) roll(t *testing.T) {
	c := s.demo()
	id := c.awaitReady(t, 3).Status.ClusterID
	before := c.ids(t, 3)
	pods := c.uids(t)
	leader := c.leader(t)
	from := len(s.seen.Of(home, name, 0))
	mark := fmt.Sprintf("%d", from)
	r := c.load(t)
	r.during(planned, "roll", func() { c.rollPods(t, mark) })
	r.requireSteadyWrites(r.stop())
	now, err := s.k.Pods(t.Context(), home, api.LabelCluster+"="+name)
	if err != nil {
		t.Fatal(err)
	}

	for _, p := range now {
		if p.Annotations["e2e.raftsman.dev/roll"] != mark || slices.Contains(pods, string(p.UID)) {
			t.Errorf("kubectl wait returned although %s still has the old template", p.Name)
		}
	}

	checkLooksRoutine(t, s.seen.Of(home, name, from))

	var order []string
	for _, live := range s.seen.Of(home, name, from) {
		op := live.Status.Operation
		if op != nil && op.Type == api.OperationRollingUpdate && op.Step == "EvictPod" &&
			!slices.Contains(order, op.Member) {
			order = append(order, op.Member)
		}
		if live.Status.ReadyReplicas < 2 {
			t.Errorf("only %d members were ready while rolling", live.Status.ReadyReplicas)
		}
	}

	if len(order) != 3 || order[2] != leader {
		t.Errorf("leader %s: the members were evicted in the order %v, want all three with the leader last",
			leader, order)
	}

	c.oneCluster(t, 3, id)
	c.requireSameIDs(t, before)
}

// rollWithMountError adds a volume whose Secret is created only after the kubelet has failed to mount it. That stands
// for the errors that Kubernetes solves by retrying, which must not make a rolling update look like a failure.
func (s *suite) rollWithMountError(t *testing.T) {
	c := s.newCluster(t, "mount-error", "late", "{replicas: 3}")
	c.awaitReady(t, 3)
	from := len(s.seen.Of(c.namespace, c.name, 0))

	c.patch(t, `{"spec":{"podTemplate":{"spec":{
		"volumes":[{"name":"late","secret":{"secretName":"comes-later"}}],
		"containers":[{"name":"member","volumeMounts":[{"name":"late","mountPath":"/late"}]}]}}}}`)
	c.awaitState(t, "the status quotes the mount error", func(live *api.RaftCluster) error {
		if is := condition(live, api.ConditionProgressing); !strings.Contains(is.Message, `"comes-later" not found`) {
			return fmt.Errorf("%s: %s", is.Reason, is.Message)
		}
		return nil
	})

	c.kubectl(t, "create", "secret", "generic", "-n", c.namespace, "comes-later")
	c.awaitReady(t, 3)
	checkLooksRoutine(t, s.seen.Of(c.namespace, c.name, from))
}

// lateFailingSidecar adds a sidecar with the given image, which is ready until the kubelet kills it after 15 s.
const lateFailingSidecar = `{podTemplate: {spec: {containers: [{name: proxy, image: %q, imagePullPolicy: Never,
  securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}},
  livenessProbe: {tcpSocket: {port: 9}, initialDelaySeconds: 15, periodSeconds: 1, failureThreshold: 1,
    terminationGracePeriodSeconds: 1}}]}}}`

// badSidecar rolls out a sidecar that fails late. The default of spec.minReadySeconds keeps it from the other Pods.
func (s *suite) badSidecar(t *testing.T) {
	s.client(t)
	image := s.kubectl(t, "get", "pod", "-n", elsewhere, "client", "-o", "jsonpath={.spec.containers[0].image}")
	c := s.newClusterWithDefaults(t, "bad-sidecar", "guarded", "{replicas: 3}")
	c.awaitReady(t, 3)
	before := c.uids(t)

	c.patchSpec(t, fmt.Sprintf(lateFailingSidecar, image))
	c.awaitCondition(t, api.ConditionDegraded, api.ReasonMemberUnhealthy, "container proxy")
	c.patchSpec(t, "{podTemplate: null}")
	c.awaitReady(t, 3)

	kept := slices.DeleteFunc(c.uids(t), func(uid string) bool { return !slices.Contains(before, uid) })
	if len(kept) != 2 {
		t.Errorf("%d Pods were never restarted, want 2", len(kept))
	}
}

// rollWithoutPauses saves a minute in every later rolling update of a running cluster with three members.
func (c cluster) rollWithoutPauses(t *testing.T) {
	t.Helper()
	c.patch(t, `{"spec":{"minReadySeconds":0}}`)
	c.awaitReady(t, 3)
}

// rollPods changes an annotation in the Pod template and waits with kubectl wait until all Pods have it.
func (c cluster) rollPods(t *testing.T, mark string) {
	t.Helper()
	c.patch(t, `{"spec":{"podTemplate":{"metadata":{"annotations":{"e2e.raftsman.dev/roll":"`+mark+`"}}}}}`)
	c.kubectl(t, "wait", "-n", c.namespace, "--for=condition=Ready", "raftcluster/"+c.name, "--timeout=4m")
	c.awaitReady(t, 3)
}

// patch applies a JSON merge patch to the RaftCluster.
func (c cluster) patch(t *testing.T, text string) {
	t.Helper()
	c.kubectl(t, "patch", "raftcluster", "-n", c.namespace, c.name, "--type=merge", "-p", text)
}

// defaultImage removes spec.image.
func (c cluster) defaultImage(t *testing.T) {
	t.Helper()
	c.kubectl(t, "patch", "raftcluster", "-n", c.namespace, c.name, "--type=json", "-p",
		`[{"op":"remove","path":"/spec/image"}]`)
}

// hibernate scales to zero replicas and back. The Pods stop; membership and data remain.
func (s *suite) hibernate(t *testing.T) {
	c := s.demo()
	id := c.awaitReady(t, 3).Status.ClusterID
	s.client(t)
	before := c.ids(t, 3)
	if a := c.doAsRoot(t, load.One{Endpoints: []string{c.service()}, Key: "winter", Value: "sleep"}); a.Error != "" {
		t.Fatal(a.Error)
	}

	from := len(s.seen.Of(home, name, 0))
	s.kubectl(t, "scale", "raftcluster/"+name, "--replicas=0")
	c.awaitState(t, "hibernated", func(live *api.RaftCluster) error {
		ready := condition(live, api.ConditionReady)
		if ready.Reason != api.ReasonHibernated || ready.Status != "True" || live.Status.Replicas != 0 {
			return fmt.Errorf("Ready is %q because of %s", ready.Status, ready.Reason)
		}
		return nil
	})

	s.awaitNoPods(t, "no Pod is left", home, api.LabelCluster+"="+name)
	c.awaitVolumes(t, 3)
	c.resize(t, 3)
	checkLooksRoutine(t, s.seen.Of(home, name, from))
	c.oneCluster(t, 3, id)
	c.requireSameIDs(t, before)
	if a := c.doAsRoot(t, load.One{Endpoints: []string{c.service()}, Key: "winter"}); a.Value != "sleep" {
		t.Errorf("the key that was written before hibernation holds %+v", a)
	}

	for _, m := range c.members(t, 3, admin.StatusOptions{}) {
		if m.Membership == nil || len(m.Membership.Members) != 3 {
			t.Errorf("after hibernation, %s has the membership %+v", m.Name, m.Membership)
		}
	}
}
