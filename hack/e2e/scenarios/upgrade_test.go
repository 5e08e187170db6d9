package scenarios

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/util/version"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/hack/e2e/lib/kube"
)

// buildNext builds the next minor version with the patches in hack/upgrade, loads its image, and returns the version.
func (s *suite) buildNext(t *testing.T) string {
	t.Helper()
	current := version.MustParseGeneric(s.version)
	next := fmt.Sprintf("%d.%d.0", current.Major(), current.Minor()+1)
	s.say("  building %s", imageOf(next))

	dir := t.TempDir()
	s.run(t, filepath.Join(s.repo, "hack/upgrade/overlay.sh"), dir)
	s.run(t, "env", "CGO_ENABLED=0", "go", "build", "-C", s.repo, "-overlay", filepath.Join(dir, "overlay.json"),
		"-buildvcs=false", "-ldflags=-s -w", "-o", dir+"/", "./cmd/raftsman", "./cmd/raftsman-operator")

	if err := s.loadProduct(t.Context(), dir, imageOf(next)); err != nil {
		t.Fatal(err)
	}
	return next
}

// clusterVersionOf returns 0.3 for 0.3.1.
func clusterVersionOf(release string) string {
	v := version.MustParseGeneric(release)
	return fmt.Sprintf("%d.%d", v.Major(), v.Minor())
}

// upgraded changes the operator between this release and a next one that really differs. There are three clusters:
//
//	                helm upgrade   rollback   upgrade   finalize   rollback
//	under load      next           this       next      final      refused
//	the sample      next           this       next                 this
//	with an image   keeps its Pod
func (s *suite) upgraded(t *testing.T) {
	this, next := s.version, s.buildNext(t)
	c := s.newCluster(t, "following", "unnamed", "{replicas: 3}")
	pinned := s.newCluster(t, "settled", "named", fmt.Sprintf("{replicas: 1, image: %q}", s.image))
	p := c.plugin(t)

	id := c.awaitReady(t, 3).Status.ClusterID
	pinned.awaitReady(t, 1)
	pinnedPods := pinned.uids(t)
	defer s.upgrade(t) // even if the scenario fails
	r := c.load(t)

	r.during(planned, "helm upgrade to "+next, func() {
		from := len(c.seen.Of(c.namespace, c.name, 0))
		s.upgrade(t, "image.tag="+next)
		c.awaitRelease(t, next, this)
		s.demo().awaitRelease(t, next, this)
		c.requireMixedVersions(t, from, this, next)
	})
	c.checkGrantedTTL(t, shortTTL)
	if !c.wasQueued() && !s.demo().wasQueued() {
		t.Error("neither cluster has waited for the other")
	}

	// The old release must also read a data directory that the next one has created.
	c.loseVolume(t, c.follower(t))
	kept := c.rememberIDs(t, 3)

	r.during(planned, "helm rollback to "+this, func() {
		s.rollBack(t)
		c.awaitRelease(t, this, this)
		s.demo().awaitRelease(t, this, this)
	})
	r.during(planned, "helm upgrade again", func() {
		s.upgrade(t, "image.tag="+next)
		c.awaitRelease(t, next, this)
		s.demo().awaitRelease(t, next, this)
	})

	c.stopFor(t, c.follower(t), func() {
		c.awaitReason(t, api.ConditionDegraded, api.ReasonMemberUnhealthy)
		p.expect(t, p.command(t.Context(), "finalize-upgrade", "--yes"), 0, "finalizes the upgrade")
		r.awaitWrites(1000) // gives the operator time to reconcile
		if u := c.get(t).Status.Upgrade; u == nil || u.Finalizing {
			t.Errorf("the upgrade is finalized while a member is down: %+v", u)
		}
	})
	c.awaitRelease(t, next, next)
	c.checkGrantedTTL(t, raisedTTL)

	pods, incarnations := c.uids(t), c.incarnations(t, 3)
	r.during(planned, "helm rollback, refused", func() {
		s.rollBack(t)
		c.awaitStalled(t, api.ReasonUnsupportedUpgradePath, this+" is rejected")
		s.demo().awaitRelease(t, this, this)
	})
	c.samePods(t, pods)
	c.sameIncarnations(t, incarnations)
	c.survivesUncheckedDowngrade(t, r, next)

	r.stop()
	c.requireEqualStates(t, 3)
	c.oneCluster(t, 3, id)
	kept() // a member with another hash would have been replaced
	pinned.samePods(t, pinnedPods)
}

// survivesUncheckedDowngrade gives a finalized cluster the old release under a tag that is no version, and then its own
// release again.
func (c cluster) survivesUncheckedDowngrade(t *testing.T, r runningLoad, own string) {
	t.Helper()
	if err := c.loadProduct(t.Context(), c.dir, imageOf("old")); err != nil {
		t.Fatal(err)
	}

	c.patch(t, fmt.Sprintf(`{"spec":{"image":%q}}`, imageOf("old")))
	c.until(t, "a member names the release to run", func(ctx context.Context) error {
		text, err := c.k.Run(ctx, c.k.Kubectl, "logs", "-n", c.namespace, "-l", api.LabelVersion+"=old")
		if err == nil && !strings.Contains(text, "run Raftsman "+clusterVersionOf(own)) {
			err = fmt.Errorf("the log is %q", text)
		}
		return err
	})
	r.awaitWrites(1000)
	if live := c.get(t); live.Status.ReadyReplicas != 2 || live.Status.UpdatedReplicas != 1 {
		t.Errorf("the old release has not stopped exactly one member: %s", kube.Brief(live))
	}

	c.patch(t, fmt.Sprintf(`{"spec":{"image":%q}}`, imageOf(own)))
	c.awaitRelease(t, own, own)
}

// rollBack returns the operator to the previous revision of its Helm release.
func (s *suite) rollBack(t *testing.T) {
	t.Helper()
	s.say("  helm rollback")
	s.run(t, s.k.Helm, "rollback", release, "-n", system, "--wait", "--timeout=3m")
	s.operators(t, 1, s.image)
}

// awaitRelease waits until three members run one release, and behave like another or the same.
func (c cluster) awaitRelease(t *testing.T, runs, behavesLike string) {
	t.Helper()
	want := clusterVersionOf(behavesLike)
	c.awaitState(t, fmt.Sprintf("release %s with cluster version %s", runs, want), func(live *api.RaftCluster) error {
		s := live.Status
		if s.Image != imageOf(runs) || s.ClusterVersion != want || (s.Upgrade == nil) != (runs == behavesLike) {
			return fmt.Errorf("image %s, cluster version %s, upgrade %+v", s.Image, s.ClusterVersion, s.Upgrade)
		}
		return nil
	})

	c.awaitReady(t, 3)
	c.checkVersion(t, 3, runs)
	for _, m := range c.members(t, 3, admin.StatusOptions{}) {
		if m.ClusterVersion != want {
			t.Errorf("%s has cluster version %s, want %s", m.Name, m.ClusterVersion, want)
		}
	}
}

func (c cluster) wasQueued() bool {
	return slices.ContainsFunc(c.seen.Of(c.namespace, c.name, 0), func(live *api.RaftCluster) bool {
		return condition(live, api.ConditionReady).Reason == api.ReasonUpgradeQueued
	})
}

// The next release grants raisedTTL to a lease that asks for shortTTL, see hack/upgrade/rule.patch.
const shortTTL, raisedTTL = 30, 60

// checkGrantedTTL checks what a lease gets that asks for shortTTL.
func (c cluster) checkGrantedTTL(t *testing.T, want int) {
	t.Helper()
	granted, err := c.etcdctl(t.Context(), c.service(), "lease", "grant", fmt.Sprint(shortTTL))
	if err != nil {
		t.Fatal(err)
	}

	text, err := c.etcdctl(t.Context(), c.service(), "lease", "timetolive", strings.Fields(granted)[1])
	if err != nil || !strings.Contains(text, fmt.Sprintf("granted with TTL(%ds)", want)) {
		t.Errorf("want a TTL of %d s: %s %v", want, text, err)
	}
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

// requireMixedVersions checks the statuses from the given one on: at some time, members of both versions ran together,
// and at most one member was not ready at any time.
func (c cluster) requireMixedVersions(t *testing.T, from int, versions ...string) {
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

// awaitStalled waits until the cluster is Stalled with the given reason and a message that contains says.
func (c cluster) awaitStalled(t *testing.T, reason, says string) *api.RaftCluster {
	t.Helper()
	return c.awaitState(t, "Stalled by "+reason, func(live *api.RaftCluster) error {
		is := condition(live, api.ConditionStalled)
		if is.Status != "True" || is.Reason != reason || is.ObservedGeneration != live.Generation ||
			!strings.Contains(is.Message, says) {
			return fmt.Errorf("Stalled is %q, %s for generation %d: %s",
				is.Status, is.Reason, is.ObservedGeneration, is.Message)
		}
		return nil
	})
}
