package e2e

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/util/version"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/hack/e2e/internal/kube"
)

// builtRelease is a version and its image.
type builtRelease struct{ version, image string }

// previousMinor returns a version from which the operator allows an upgrade to the given one.
func previousMinor(current string) (string, error) {
	v, err := version.ParseGeneric(current)
	switch {
	case err != nil:
		return "", err
	case v.Minor() > 0:
		return fmt.Sprintf("%d.%d.0", v.Major(), v.Minor()-1), nil
	case v.Major() > 0:
		return fmt.Sprintf("%d.0.0", v.Major()-1), nil
	}
	return "", fmt.Errorf("no minor version precedes %s", current)
}

// buildPrevious builds this source with the previous minor version as its version, and loads its image.
func (s *suite) buildPrevious(t *testing.T) builtRelease {
	t.Helper()
	previous, err := previousMinor(s.version)
	if err != nil {
		t.Fatal(err)
	}

	s.say("  building %s", imageOf(previous))
	if err := s.product(t.Context(), s.repo, "raftsman-previous", previous); err != nil {
		t.Fatal(err)
	}
	return builtRelease{version: previous, image: imageOf(previous)}
}

// backdate runs the operator of the previous minor version until the scenario upgrades it, or ends. The sample cluster
// is paused during the scenario, so that it is not rolled to another version.
func (s *suite) backdate(t *testing.T) builtRelease {
	t.Helper()
	old, c := s.buildPrevious(t), s.demo()
	c.ready(t, 3)
	c.patch(t, `{"spec":{"paused":true}}`)
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), waitLimit)
		defer cancel()
		_, err := s.k.Run(ctx, s.k.Helm, s.release("upgrade", s.chart(), "--install")...)
		if err == nil {
			_, err = s.k.Run(ctx, s.k.Kubectl, "patch", "raftcluster", "-n", c.namespace, c.name, "--type=merge", "-p",
				`{"spec":{"paused":false}}`)
		}
		if err != nil {
			t.Error(err)
		}
	})

	s.upgrade(t, "image.tag="+old.version)
	s.operators(t, 1, old.image)
	s.awaitOperatorLease(t)
	return old
}

// chartUpgraded runs helm upgrade from the previous minor version under load. A cluster with spec.image set must not be
// affected. Then its members are upgraded, so that two versions run at the same time. Finally a downgrade is requested,
// which must be rejected.
func (s *suite) chartUpgraded(t *testing.T) {
	old := s.backdate(t)
	c := s.fresh(t, "settled", "named", fmt.Sprintf("{replicas: 3, image: %q}", old.image))
	id := c.ready(t, 3).Status.ClusterID
	c.checkVersion(t, 3, old.version)
	before := c.ids(t, 3)
	pods := c.uids(t)
	boots := c.boots(t, 3)
	r := c.load(t)

	r.during(planned, fmt.Sprintf("helm upgrade %s to %s, image named", old.version, s.version), func() {
		s.upgrade(t)
		s.operators(t, 1, s.image)
		s.awaitOperatorLease(t)
		r.more(1000) // gives the operator time to reconcile
		c.ready(t, 3)
	})

	c.samePods(t, pods)
	c.sameBoots(t, boots) // no container was restarted either
	c.checkVersion(t, 3, old.version)
	from := len(c.seen.Of(c.namespace, c.name, 0))
	r.during(planned, fmt.Sprintf("members rolled from %s to %s", old.version, s.version), func() {
		c.patch(t, fmt.Sprintf(`{"spec":{"image":%q}}`, s.image))
		c.ready(t, 3)
	})
	c.checkVersion(t, 3, s.version)
	c.mixed(t, from, old.version, s.version)
	pods = c.uids(t)

	r.during(planned, "back to "+old.version+", rejected", func() {
		c.patch(t, fmt.Sprintf(`{"spec":{"image":%q}}`, old.image))
		c.stalled(t, api.ReasonUnsupportedUpgradePath, old.version+" is refused")
		r.more(1000)
		c.patch(t, fmt.Sprintf(`{"spec":{"image":%q}}`, s.image))
		c.ready(t, 3)
	})

	r.steady(r.stop())
	c.samePods(t, pods)
	c.oneCluster(t, 3, id)
	c.same(t, before)
}

// followersUpgraded runs helm upgrade from the previous minor version with a cluster without spec.image: its members
// must be upgraded too, under load.
func (s *suite) followersUpgraded(t *testing.T) {
	old := s.backdate(t)
	c := s.fresh(t, "following", "unnamed", "{replicas: 3}")
	id := c.ready(t, 3).Status.ClusterID
	c.checkVersion(t, 3, old.version)
	before, from := c.ids(t, 3), len(c.seen.Of(c.namespace, c.name, 0))
	r := c.load(t)

	r.during(planned, fmt.Sprintf("helm upgrade %s to %s, members upgraded too", old.version, s.version), func() {
		s.upgrade(t)
		s.operators(t, 1, s.image)
		c.reaches(t, "all members are upgraded", func(live *api.RaftCluster) error {
			if live.Status.Version != s.version || live.Status.UpdatedReplicas != 3 {
				return fmt.Errorf("version %s, %d updated", live.Status.Version, live.Status.UpdatedReplicas)
			}
			return nil
		})
		c.ready(t, 3)
	})

	r.steady(r.stop())
	c.checkVersion(t, 3, s.version)
	c.mixed(t, from, old.version, s.version)
	c.oneCluster(t, 3, id)
	c.same(t, before)
}

// checkVersion checks that the status and all members report a version.
func (c cluster) checkVersion(t *testing.T, n int, want string) {
	t.Helper()
	status := c.get(t).Status
	if status.Version != want || len(status.Members) != n {
		t.Errorf("the status has version %q and %d members, want %s and %d",
			status.Version, len(status.Members), want, n)
	}
	for _, m := range status.Members {
		if m.Version != want {
			t.Errorf("%s has version %s, want %s", m.Name, m.Version, want)
		}
	}
}

// mixed checks the statuses from the given one on: at some time, members of both versions ran together, and at most one
// member was not ready at any time.
func (c cluster) mixed(t *testing.T, from int, versions ...string) {
	t.Helper()
	slices.Sort(versions)
	both := false
	for _, live := range c.seen.Of(c.namespace, c.name, from) {
		var told []string
		for _, m := range live.Status.Members {
			if m.Version != "" {
				told = append(told, m.Version)
			}
		}
		slices.Sort(told)
		both = both || slices.Equal(slices.Compact(told), versions)
		if n := live.Status.ReadyReplicas; n < live.Status.Replicas-1 {
			t.Errorf("only %d of %d members were ready: %s", n, live.Status.Replicas, kube.Brief(live))
		}
	}

	if !both {
		t.Errorf("no status with members of the versions %v at the same time", versions)
	}
}

// stalled waits until the cluster is Stalled with the given reason and a message that contains says.
func (c cluster) stalled(t *testing.T, reason, says string) *api.RaftCluster {
	t.Helper()
	return c.reaches(t, "Stalled by "+reason, func(live *api.RaftCluster) error {
		is := condition(live, api.ConditionStalled)
		if is.Status != "True" || is.Reason != reason || is.ObservedGeneration != live.Generation ||
			!strings.Contains(is.Message, says) {
			return fmt.Errorf("Stalled is %q, %s for generation %d: %s",
				is.Status, is.Reason, is.ObservedGeneration, is.Message)
		}
		return nil
	})
}

// TestPreviousMinor needs no cluster.
func TestPreviousMinor(t *testing.T) {
	for current, want := range map[string]string{
		"0.1.0":      "0.0.0",
		"1.4.2-rc.1": "1.3.0",
		"2.0.0":      "1.0.0",
		"0.0.3":      "",
	} {
		got, err := previousMinor(current)
		if got != want || (err != nil) != (want == "") {
			t.Errorf("before %s: %q, %v, want %q", current, got, err, want)
		}
	}
}
