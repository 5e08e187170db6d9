package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/util/version"

	api "raftsman.dev/api/v1beta1"
)

// This file decides which image the members run, and rejects unsupported upgrades and rollbacks. It distinguishes the
// release version of a member, such as 0.3.1, from the cluster version, such as 0.2, which is the minor version whose
// behavior all members follow. An upgrade has two steps:
//
//	                 releases   cluster version   rollback to 0.2.x
//	before           0.2.5      0.2
//	rolled out       0.3.1      0.2               possible
//	finalized        0.3.1      0.3               impossible
//
// Observation.Persisted is the status that an earlier reconcile has stored. For a Pod p, p.Version comes from the image
// tag, and p.Report is the member's own answer, or nil if the member does not respond.

// minorOf returns the minor version of a three-part version, for example 1.2 for v1.2.3-rc_1. It returns nil for any
// other text, because image tags need not be semantic versions. Patch releases of the same minor version are compatible
// in both directions.
func minorOf(text string) *version.Version {
	numbers, _, _ := strings.Cut(text, "+")
	numbers, _, _ = strings.Cut(numbers, "-")
	v, err := version.ParseGeneric(numbers)
	if err != nil || len(v.Components()) != 3 {
		return nil
	}
	return version.MajorMinor(v.Major(), v.Minor())
}

// follows reports whether the minor version to directly follows from: it is either the next minor version, or the first
// minor version of the next major version.
func follows(to, from *version.Version) bool {
	return to.EqualTo(from.AddMinor(1)) || to.EqualTo(version.MajorMinor(from.Major()+1, 0))
}

// isLater reports whether version a is later than b. It returns false if either is not a version.
func isLater(a, b string) bool {
	if a == b || a == "" || b == "" {
		return false // the usual case, without parsing
	}
	first, errFirst := version.ParseGeneric(a)
	second, errSecond := version.ParseGeneric(b)
	return errFirst == nil && errSecond == nil && first.GreaterThan(second)
}

// clusterVersion returns the highest cluster version that a member has reported, or "" if none has. A new cluster gets
// its version when it is opened to clients.
func (o Observation) clusterVersion() string {
	reported := ""
	for _, p := range o.Pods {
		// Until the status has a cluster ID, any member that has joined a cluster counts.
		isOurs := o.isMember(p) || (p.joined() && o.Persisted.ClusterID == "")
		if !isOurs || !p.Report.Open {
			continue
		}
		if reported == "" || isLater(p.Report.ClusterVersion, reported) {
			reported = p.Report.ClusterVersion
		}
	}

	// The responding members may be lagging, so a higher version in the status normally wins. However, if all members
	// are healthy and report a lower version, their volumes have been rolled back, and the members win.
	known := o.Persisted.ClusterVersion
	if reported == "" || (isLater(known, reported) && !o.allMembersHealthy()) {
		return known
	}
	return reported
}

// UnsupportedUpgrade explains why the members must not be updated to the version wanted, or returns "" if they may.
// want is used only for the names in a suggested command. With the cluster version 0.2:
//
//	wanted          result
//	0.1.x           rejected: a finalized upgrade cannot be rolled back
//	0.2.x, 0.3.x    allowed
//	0.4.x           rejected, unless some member already runs 0.4, so that its rollout can be completed
//
// A version that cannot be parsed is not checked. Images with custom tags may skip numbers.
func UnsupportedUpgrade(want Spec, wanted string, seen Observation) string {
	current := seen.clusterVersion()

	// least is the oldest minor version that may run: the cluster version, or the version that it is being raised to.
	least := current
	if u := seen.Persisted.Upgrade; u != nil && u.Finalizing {
		least = u.TargetVersion
	}
	if strings.HasPrefix(wanted, least+".") {
		return "" // the usual case, without parsing
	}

	to := minorOf(wanted)
	if to == nil {
		return ""
	}
	if isLater(least, to.String()) {
		return fmt.Sprintf("version %s is rejected: cluster version %s is final, and no earlier release can read its "+
			"data; use an image of version %[2]s, or restore an earlier backup into a new cluster", wanted, least)
	}

	return unsupportedStep(want, wanted, current, seen)
}

// unsupportedStep completes UnsupportedUpgrade for a valid version wanted that is not known to be too old. It checks
// that wanted is at most one minor version ahead of the cluster version current.
func unsupportedStep(want Spec, wanted, current string, seen Observation) string {
	running := seen.runningVersions()
	to := minorOf(wanted)
	from := minorOf(current + ".0") // minorOf expects three parts
	if from == nil && len(running) > 0 {
		// The status was lost, and no member reports the cluster version. Assume the oldest release that runs.
		from = running[0]
	}

	switch {
	case from == nil: // a new cluster may start with any version
		return ""
	case slices.ContainsFunc(running, to.EqualTo): // a rollout that has started must be able to finish
		return ""
	case seen.hasCustomTags(): // the tag says nothing about the size of the step
		return ""
	}

	// unfinalized is a version that members already run, but that is later than the cluster version.
	unfinalized, found := find(running, from.LessThan)
	switch {
	case to.LessThan(from): // only possible if from was assumed above
		return fmt.Sprintf("version %s is rejected: the members run %s, and none reports whether it can be rolled back",
			wanted, from)
	case found && unfinalized.LessThan(to):
		return fmt.Sprintf("version %s is rejected: the upgrade from %s to %s is not finalized; once all members run "+
			"%[3]s, finalize it with kubectl raft finalize-upgrade -n %[4]s %[5]s",
			wanted, from, unfinalized, want.Namespace, want.Name)
	case !to.EqualTo(from) && !follows(to, from):
		return fmt.Sprintf("version %s is rejected: an upgrade must not skip a minor version; "+
			"upgrade to the minor version after %s first", wanted, from)
	}
	return ""
}

// hasCustomTags reports whether any member reports a different minor version than its image tag suggests, as with a tag
// like 2026.12.1.
func (o Observation) hasCustomTags() bool {
	return slices.ContainsFunc(o.Pods, func(p Pod) bool {
		if p.Report == nil {
			return false
		}
		tag, reported := minorOf(p.Version), minorOf(p.Report.Version)
		return tag != nil && reported != nil && !tag.EqualTo(reported)
	})
}

// Image returns the image that the members should run. That is the image in the spec, with three exceptions:
//
//   - It is rejected (UnsupportedUpgrade).
//   - It is queued: it is the operator's new default image, and this cluster's turn has not come yet (IsQueued).
//   - It is deferred until a recovery or restore has finished (deferredImage).
//
// The result is then the last image with which all members were healthy, so that the rest of the spec can still take
// effect. The StatefulSet's image is only the second choice, because it may be a manual edit or a failed release.
func (o Observation) Image(want Spec) string {
	if UnsupportedUpgrade(want, want.Version, o) != "" || o.IsQueued(want) || o.deferredImage(want) != "" {
		return cmp.Or(o.Persisted.Image, o.templateImage(), want.Image)
	}
	return want.Image
}

// unprovenImage returns the image in the spec if the members were last healthy with a different image, and ""
// otherwise.
func (o Observation) unprovenImage(want Spec) string {
	if o.Persisted.Image == "" || o.Persisted.Image == want.Image {
		return ""
	}
	return want.Image
}

// deferredImage returns the image in the spec if it must not be used yet, and "" otherwise.
//
// A recovery, an in-place restore and its cancellation start all members at once, so a bad image would break them all.
// When such an operation starts, it stores an untried image in status.deferredImage. This function keeps the deferral
// until the cluster serves clients, after which a rolling update tries the image on one member first.
//
// If the user changes the image again, the change takes effect immediately, because it may be the fix for a failing
// restore.
func (o Observation) deferredImage(want Spec) string {
	if o.Persisted.DeferredImage != want.Image {
		return ""
	}

	leader, ok := o.Leader()
	if !ok || !leader.Report.Open || o.Persisted.InPlace.InProgress() {
		return want.Image
	}

	// A recovered cluster serves clients before its other members have joined, and they need a working image too.
	if o.isRecovered() && len(leader.membership().Voters()) < int(want.Replicas) {
		return want.Image
	}
	return ""
}

// checkDeferredImage explains why the members do not use the image in the spec, if a Pod is blocked or the cluster is
// stalled.
func checkDeferredImage(s *situation) finding {
	inTrouble := len(s.seen.Blocked) > 0 || s.step.Reason == api.ReasonPodBlocked || s.step.Stalled != ""
	if !inTrouble || s.seen.deferredImage(s.want) == "" {
		return finding{}
	}
	return finding{detail: fmt.Sprintf("image %s is used until the cluster serves clients, or spec.image changes again",
		s.seen.Image(s.want))}
}

// templateImage returns the image in the StatefulSet's template, or "" if there is no StatefulSet.
func (o Observation) templateImage() string {
	if o.StatefulSet == nil {
		return ""
	}
	return o.StatefulSet.Image
}

// lacksClusterVersion reports whether the member in p runs a release that does not support the leader's cluster
// version. This happens only if the image tag does not reveal the version, because UnsupportedUpgrade rejects such an
// image otherwise.
func lacksClusterVersion(p, leader Pod) bool {
	if p.Report == nil {
		return false
	}
	supports, needed := p.Report.Supports, leader.Report.ClusterVersion
	return isLater(needed, supports.Highest) || isLater(supports.Lowest, needed)
}

// deleteUnsupportedPods is the rule that restarts members whose image keeps them from joining, once the template has
// been corrected. rollingUpdate would never get to them, because the rules before it wait for these members.
func deleteUnsupportedPods(_ Spec, seen Observation, leader Pod, _ *Membership) (Step, bool) {
	for _, p := range seen.Pods {
		if seen.outdated(p) && !p.Terminating && lacksClusterVersion(p, leader) {
			s := deleteOutdatedPod(seen, p, "that lacks the cluster version")
			s.Recreates = newPod(p.Name)
			return s, true
		}
	}
	return Step{}, false
}

// checkUnsupportedMember reports a member that cannot join with the image in the current template.
func checkUnsupportedMember(s *situation) finding {
	leader, ok := s.seen.Leader()
	if !ok {
		return finding{}
	}
	p, found := find(s.seen.Pods, func(p Pod) bool { return !s.seen.outdated(p) && lacksClusterVersion(p, leader) })
	if !found {
		return finding{}
	}

	return s.refusedSpec(api.ReasonUnsupportedUpgradePath, fmt.Sprintf(
		"%s cannot join: it runs %s, which does not support cluster version %s; use an image of version %[3]s",
		p.Name, p.Report.Version, leader.Report.ClusterVersion))
}

// runningVersions returns the minor versions that have written the cluster's data, in ascending order. These are the
// versions that the members report, and the image tags of ready Pods whose members do not respond. If no member is
// running, the version in the status is used.
//
// A Pod that has never served clients is ignored, so that a bad image can be reverted. So is a cluster that was never
// opened to clients.
func (o Observation) runningVersions() []*version.Version {
	var texts []string
	for _, p := range o.Pods {
		switch {
		case p.joined() && (o.Persisted.Initialized || p.Report.Open):
			texts = append(texts, p.Report.Version)
		case p.Report == nil && p.Ready:
			texts = append(texts, p.Version)
		}
	}
	if len(texts) == 0 && o.Persisted.Initialized {
		texts = append(texts, o.Persisted.Version)
	}

	var all []*version.Version
	for _, text := range slices.Compact(texts) {
		if v := minorOf(text); v != nil {
			all = append(all, v)
		}
	}
	slices.SortFunc(all, func(a, b *version.Version) int { return slices.Compare(a.Components(), b.Components()) })
	return all
}

// commonVersion returns the version that all responding members run. If no member responds, or their versions differ,
// it returns the version from the status.
func commonVersion(seen Observation) string {
	common := ""
	for _, p := range seen.Pods {
		if !p.joined() {
			continue
		}
		if common != "" && p.Report.Version != common {
			return seen.Persisted.Version
		}
		common = p.Report.Version
	}
	return cmp.Or(common, seen.Persisted.Version)
}

// withoutRollout prevents the rollout of a bad StatefulSet template. A template is bad if its version is rejected, or
// if another field manager has edited it. In the returned copy of o, all Pods then appear to be up to date, so no rule
// replaces them. With a good template, o is returned unchanged.
func (o Observation) withoutRollout(want Spec) Observation {
	set := o.StatefulSet
	withheld := set != nil && (set.Edited || UnsupportedUpgrade(want, set.Version, o) != "")
	if !withheld {
		return o
	}

	o.Pods = slices.Clone(o.Pods)
	for i := range o.Pods {
		o.Pods[i].Revision = o.StatefulSet.Revision
	}
	return o
}
