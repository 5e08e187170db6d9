package scenarios

import (
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// statusLost deletes only the RaftCluster object and restores it without a status, as from a backup. Its members
// continue under load, and the new object adopts them.
func (s *suite) statusLost(t *testing.T) {
	c := s.newCluster(t, "restored", "kept", "{replicas: 3}")
	live := c.awaitReady(t, 3)
	id := live.Status.ClusterID
	before, pods := c.ids(t, 3), c.uids(t)

	manifest, err := json.Marshal(map[string]any{
		"apiVersion": api.GroupVersion().String(),
		"kind":       api.Kind,
		"metadata":   map[string]any{"namespace": c.namespace, "name": c.name},
		"spec":       live.Spec,
	})
	if err != nil {
		t.Fatal(err)
	}

	r := c.load(t)
	r.during(planned, "object deleted and restored", func() {
		s.kubectl(t, "delete", "raftcluster", "-n", c.namespace, c.name, "--cascade=orphan", "--timeout=60s")
		r.awaitWrites(300)
		s.apply(t, string(manifest))
		c.awaitReady(t, 3)
	})

	r.requireSteadyWrites(r.stop())
	c.samePods(t, pods)
	c.oneCluster(t, 3, id)
	c.requireSameIDs(t, before)
	c.resize(t, 5)
	c.oneCluster(t, 5, id)
}

// upgrade runs helm upgrade with the given values and without the values of earlier upgrades.
func (s *suite) upgrade(t *testing.T, values ...string) {
	t.Helper()
	args := s.release("upgrade", s.chart())
	for _, v := range values {
		args = append(args, "--set", v)
	}
	s.say("  helm upgrade %v", values)
	if _, err := s.k.Run(t.Context(), s.k.Helm, args...); err != nil {
		t.Fatal(err)
	}
}

// chart returns the path of the current chart.
func (s *suite) chart() string { return filepath.Join(s.repo, "charts/raftsman") }

// release returns the arguments for a helm command that changes the release and waits until it is ready.
func (s *suite) release(verb, chart string, more ...string) []string {
	return append([]string{
		verb, release, chart, "--namespace", system, "--wait", "--timeout", "3m", "--set", "image.pullPolicy=Never",
		"--set", "image.repository=" + repository,
	}, more...)
}

// awaitOperatorLease waits until the only running operator holds the lease. Before that, another one may still be
// active.
func (s *suite) awaitOperatorLease(t *testing.T) {
	t.Helper()
	s.until(t, "the operator holds the lease", func(ctx context.Context) error {
		pods, err := s.k.Pods(ctx, system, api.LabelComponent+"=operator")
		if err != nil {
			return err
		}
		holder, err := s.k.Run(ctx, s.k.Kubectl, "get", "lease", release, "-n", system, "-o",
			"jsonpath={.spec.holderIdentity}")
		if err == nil && (len(pods) != 1 || !strings.HasPrefix(holder, pods[0].Name+"_")) {
			err = fmt.Errorf("the holder is %q, and %d operators run", holder, len(pods))
		}
		return err
	})
}

// operators waits until exactly n operators run, all with the given image.
func (s *suite) operators(t *testing.T, n int, image string) {
	t.Helper()
	s.until(t, fmt.Sprintf("%d operators run", n), func(ctx context.Context) error {
		pods, err := s.k.Pods(ctx, system, api.LabelComponent+"=operator")
		if err != nil {
			return err
		}
		if len(pods) != n {
			return fmt.Errorf("%d operators run", len(pods))
		}

		for _, p := range pods {
			if p.Status.Phase != corev1.PodRunning || p.DeletionTimestamp != nil ||
				p.Spec.Containers[0].Image != image {
				return fmt.Errorf("%s is %s, of %s", p.Name, p.Status.Phase, p.Spec.Containers[0].Image)
			}
		}

		return nil
	})
}

// twoOperators runs two operators at the same time, without leader election.
func (s *suite) twoOperators(t *testing.T) {
	c := s.demo()
	id := c.awaitReady(t, 3).Status.ClusterID
	defer s.upgrade(t) // even if the scenario fails

	s.upgrade(t, "replicas=2", "operator.extraArgs={--leader-elect=false}")
	s.operators(t, 2, s.image)
	r := c.load(t)
	at := c.members(t, 3, admin.StatusOptions{})[0].Membership.Index
	r.during(planned, "grow 3 to 5 by two operators", func() { c.resize(t, 5) })
	if grown := c.jointIndexes(t, 5, at); len(grown) != 1 {
		t.Errorf("growing needed the joint changes at %v, want one", grown)
	}

	r.during(planned, "roll by two operators", func() {
		c.patch(t, fmt.Sprintf(
			`{"spec":{"podTemplate":{"metadata":{"annotations":{"e2e.raftsman.dev/roll":"twice-%d"}}}}}`, at))
		c.awaitReady(t, 5)
	})
	r.during(planned, "shrink 5 to 3 by two operators", func() { c.resize(t, 3) })
	r.requireSteadyWrites(r.stop())
	c.oneCluster(t, 3, id)
	c.awaitVolumes(t, 3)
}

// operatorUpgraded replaces the operator's image by another one of the same version while spec.image is set. No Pod of
// a member may be changed.
func (s *suite) operatorUpgraded(t *testing.T) {
	c := s.demo()
	id := c.awaitReady(t, 3).Status.ClusterID
	next := s.image + "-next"
	if err := s.loadProduct(t.Context(), s.repo, s.dir, next); err != nil {
		t.Fatal(err)
	}
	defer s.upgrade(t) // even if the scenario fails

	pods, incarnations := c.uids(t), c.incarnations(t, 3)
	r := c.load(t)
	r.during(planned, "spec.image set", func() {
		c.patch(t, fmt.Sprintf(`{"spec":{"image":%q}}`, s.image))
		c.awaitReady(t, 3)
	})

	r.during(planned, "operator upgraded", func() {
		s.upgrade(t, "image.tag="+s.version+"-next")
		s.operators(t, 1, next)
		s.awaitOperatorLease(t)
		r.awaitWrites(1000) // gives the operator time to reconcile
		c.awaitReady(t, 3)
	})

	r.during(planned, "and back", func() {
		s.upgrade(t)
		s.operators(t, 1, s.image)
		s.awaitOperatorLease(t)
		c.defaultImage(t)
		c.awaitReady(t, 3)
	})

	r.requireSteadyWrites(r.stop())
	c.samePods(t, pods)
	c.sameIncarnations(t, incarnations)
	c.oneCluster(t, 3, id)
}

// deletedNamespace is a watched namespace that the scenario namespaced deletes.
const deletedNamespace = "deleted-later"

// namespaced restricts the operator to two namespaces, with rights only there, deletes one of them, and then removes
// the restriction.
func (s *suite) namespaced(t *testing.T) {
	c := s.demo()
	id := c.awaitReady(t, 3).Status.ClusterID
	everywhere := func() {
		s.upgrade(t)
		s.operators(t, 1, s.image)
	}
	defer s.handingOver(everywhere) // even if the scenario fails

	s.restrict(t, deletedNamespace)
	s.handingOver(func() {
		s.upgrade(t, "watchNamespaces={"+home+","+deletedNamespace+"}")
		s.operators(t, 1, s.image)
		s.awaitOperatorLease(t)
		// The running operator loses one of its namespaces, and still manages the other one.
		s.kubectl(t, "delete", "namespace", deletedNamespace, "--timeout=2m")
	})

	who := "--as=system:serviceaccount:" + system + ":" + release
	may := func(namespace string) string {
		// An error means "no".
		text, _ := s.k.Run(t.Context(), s.k.Kubectl, "auth", "can-i", "patch", "statefulsets.apps", "-n",
			namespace, who)
		return text
	}

	outside := s.newCluster(t, "outside", "unseen", "{replicas: 3}")
	if here, there := may(home), may(outside.namespace); here != "yes" || !strings.HasPrefix(there, "no") {
		t.Errorf("the operator may change StatefulSets in %s: %s; in %s: %s", home, here, outside.namespace, there)
	}

	r := c.load(t)
	r.during(planned, "grow 3 to 5, namespaced", func() { c.resize(t, 5) })
	r.during(planned, "shrink 5 to 3, namespaced", func() { c.resize(t, 3) })
	r.requireSteadyWrites(r.stop())
	if live := outside.get(t); len(live.Status.Conditions) > 0 {
		t.Errorf("a cluster outside of the operator's namespaces has a status: %v", live.Status)
	}

	s.handingOver(everywhere)
	outside.awaitReady(t, 3)
	c.awaitReady(t, 3)
	c.oneCluster(t, 3, id)
}
