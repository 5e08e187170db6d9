package plan

import (
	"cmp"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"raftsman.dev/controllers/cluster/clusterstatus"
	"raftsman.dev/controllers/cluster/model"
)

// This file adds upgrades to the simulated cluster (see world_test.go). All simulated releases have the form 1.minor.0.
//
// An upgrade first rolls out the new image, while the cluster version stays the same, so that it can be rolled back.
// Finalizing the upgrade then raises the cluster version, which cannot be undone. Clusters that use the operator's
// default image take turns, so a rollout may be queued behind another cluster (w.blocking).
//
// The file checks that no member is updated to an unsupported version, that a queued cluster waits, and that an upgrade
// is finalized only when that is requested or due.

// upgradeFaults are the events related to the finalization of an upgrade and to the rollout queue.
func upgradeFaults() []fault {
	return []fault{
		{"an upgrade that is finalized soon", func(w *world, n int) bool {
			w.want.FinalizeAfter = time.Duration(1+n) * time.Second
			w.setVersion(w.minor + 1)
			w.setGoodTemplate()
			return true
		}},
		{"the finalization is requested", func(w *world, _ int) bool {
			w.want.FinalizeUpgrade = clusterVersionOf(w.minor)
			w.resourceVersion++
			return true
		}},
		{"another version, by its digest", func(w *world, n int) bool {
			w.changeVersion(n)
			w.removeTag()
			return true
		}},
		{"a member crashes", (*world).crash},
		{"the operator has another version", func(w *world, n int) bool {
			w.want.FollowsOperator = true
			w.blocking.Name = []string{"", "other"}[w.rng.IntN(2)]
			return w.changeVersion(n)
		}},
	}
}

// setOperatorVersion gives the operator the version in the spec if n is even, and the previous minor version otherwise.
func (w *world) setOperatorVersion(n int) bool {
	w.want.OperatorVersion = tagOf(w.minor - n%2)
	w.resourceVersion++
	return true
}

func clusterVersionOf(minor int) string { return "1." + strconv.Itoa(minor) }

// tagIn returns the image's tag, or "" for an image that removeTag has changed.
func tagIn(image string) string {
	_, tag, _ := strings.Cut(image, ":")
	return tag
}

// removeTag makes the spec refer to its image by digest, so that the operator cannot read the version from the name.
func (w *world) removeTag() {
	w.want.Image = "raftsman@" + w.want.Version
	w.want.Version = ""
}

// repairsQueuedTemplate reports whether the spec fixes a faulty Pod template while the cluster's image change is queued
// or deferred. The operator must then apply the fix with the old image.
func (w *world) repairsQueuedTemplate(at *snapshot) bool {
	faulty := func(revision string) bool {
		return slices.Contains(w.badRevisions, revision) || revision == w.slowRevision
	}
	waits := at.seen.IsQueued(at.want) || at.seen.DeferredImage(at.want) != ""
	return faulty(w.statefulSet.Revision) && !faulty(w.revision) && waits
}

// crash makes member n crash and restart between two observations.
func (w *world) crash(n int) bool {
	if w.pods[n] == nil {
		return false
	}
	w.pods[n].crashedAt = w.now
	return true
}

// isTooOld reports whether the release in Pod p is older than the cluster version of the given cluster.
func (w *world) isTooOld(p *podState, cluster string) bool {
	g := w.group(cluster)
	return g != nil && p.minor < g.minor
}

// supportedMinor returns the lowest minor version among the running members of g, and whether all members are running.
func (w *world) supportedMinor(g *group) (minor int, complete bool) {
	var all []int
	for n, p := range w.pods {
		if p != nil && p.running && g.membership.Has(w.claims[n].member) {
			all = append(all, p.minor)
		}
	}
	return slices.Min(all), len(all) == len(g.membership.Members)
}

// persistVersions writes the status fields about versions and images, as Describe does.
func (w *world) persistVersions(at *snapshot) {
	before := w.persisted
	w.persisted.Version = model.CommonVersion(at.seen)
	w.persisted.ClusterVersion = at.seen.ClusterVersion()
	w.persisted.Upgrade = model.UpgradeStatus(at.want, at.seen, w.now)
	w.persisted.Image, w.persisted.Rollout = clusterstatus.Rollout(at.want, at.seen)
	w.persisted.DeferredImage = at.seen.DeferredImage(at.want)
	if !reflect.DeepEqual(before, w.persisted) {
		w.resourceVersion++
	}

	for _, p := range at.seen.Pods {
		if p.CrashedAt.After(w.lastCrash) {
			w.lastCrash = p.CrashedAt
		}
	}
}

// patchVersions performs the part of a PatchStatus step that starts a rollout or records the decision to finalize, and
// checks that this is allowed.
func (w *world) patchVersions(s Step, p model.PatchStatus) {
	w.persisted.Image = cmp.Or(p.Image, w.persisted.Image)
	w.persisted.DeferredImage = cmp.Or(p.DeferredImage, w.persisted.DeferredImage)
	w.persisted.Upgrade = cmp.Or(p.Upgrade, w.persisted.Upgrade)
	w.persisted.Rollout = cmp.Or(p.Rollout, w.persisted.Rollout)

	// A rollout and an automatic finalization must wait for a blocking cluster. A requested finalization need not.
	automatic := p.Upgrade != nil && w.want.FinalizeUpgrade != p.Upgrade.TargetVersion
	if (p.Rollout != nil || automatic) && w.blocking.Name != "" {
		w.violation("%s does not wait for the other cluster", s)
	}
	if p.Upgrade == nil {
		return
	}

	// The step decides to finalize. The spec and the operator must both support the new version, and either the user
	// has requested it or no member has crashed for the waiting period.
	if w.minor < minorIn(p.Upgrade.TargetVersion) {
		w.violation("%s, although the spec has gone back to %s", s, w.want.Image)
	}
	if own := w.want.OperatorVersion; own != "" && minorIn(own) < minorIn(p.Upgrade.TargetVersion) {
		w.violation("%s, although the operator %s does not support that version", s, own)
	}
	due := w.want.FinalizeAfter > 0 && w.now.Sub(w.lastCrash) >= w.want.FinalizeAfter
	if !due && w.want.FinalizeUpgrade != p.Upgrade.TargetVersion {
		w.violation("%s is neither due nor requested", s)
	}
}

// finalize raises the cluster version, unless the members would reject that.
func (w *world) finalize(s Step, a model.FinalizeUpgrade) {
	if u := w.persisted.Upgrade; u == nil || !u.Finalizing || u.TargetVersion != a.Version {
		w.violation("%s, although the status has not recorded that decision", s)
	}

	g := w.groupLedBy(a.Leader)
	if g == nil {
		return
	}
	if supported, complete := w.supportedMinor(g); complete && supported >= minorIn(a.Version) {
		g.minor = max(g.minor, minorIn(a.Version))
	}
}

// checkImage checks that step s applies the expected image, and does not change the StatefulSet to a forbidden version.
func (w *world) checkImage(at *snapshot, s Step) {
	if a, applies := s.Action.(model.ApplyObjects); applies && a.Image != at.image {
		w.violation("%s applies the image %s, not %s", s, a.Image, at.image)
	}

	changes := w.statefulSet.Image != "" && at.image != w.statefulSet.Image
	if changes && w.upgradeForbidden(tagIn(at.image)) {
		w.violation("%s applies the forbidden image %s", s, at.image)
	}
}

// upgradeForbidden reports whether the operator has enough information to know that no member may be updated to tag. It
// does not use the planner's functions, because they are under test.
//
// A version is forbidden if it is below the cluster version, or below the target of a finalization in progress. It is
// also forbidden if it skips a minor version, unless a member already runs it.
func (w *world) upgradeForbidden(tag string) bool {
	if tag == "" || w.serving == nil || w.persisted.ClusterVersion == "" {
		return false
	}

	to := minorIn(tag)
	if u := w.persisted.Upgrade; u != nil && u.Finalizing && to < minorIn(u.TargetVersion) {
		return true
	}

	hasRun := tag == w.persisted.Version
	for n, p := range w.pods {
		hasRun = hasRun || (w.hasData(n) && p.minor == to)
	}
	return to < w.serving.minor || (to > w.serving.minor+1 && !hasRun)
}
