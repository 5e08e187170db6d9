package model

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/util/version"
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

// MinorOf returns the minor version of a three-part version, for example 1.2 for v1.2.3-rc_1. It returns nil for any
// other text, because image tags need not be semantic versions. Patch releases of the same minor version are compatible
// in both directions.
func MinorOf(text string) *version.Version {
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

// IsLater reports whether version a is later than b. It returns false if either is not a version.
func IsLater(a, b string) bool {
	if a == b || a == "" || b == "" {
		return false // the usual case, without parsing
	}
	first, errFirst := version.ParseGeneric(a)
	second, errSecond := version.ParseGeneric(b)
	return errFirst == nil && errSecond == nil && first.GreaterThan(second)
}

// ClusterVersion returns the highest cluster version that a member has reported, or "" if none has. A new cluster gets
// its version when it is opened to clients.
func (o Observation) ClusterVersion() string {
	reported := ""
	for _, p := range o.Pods {
		// Until the status has a cluster ID, any member that has joined a cluster counts.
		isOurs := o.IsMember(p) || (p.Joined() && o.Persisted.ClusterID == "")
		if !isOurs || !p.Report.Open {
			continue
		}
		if reported == "" || IsLater(p.Report.ClusterVersion, reported) {
			reported = p.Report.ClusterVersion
		}
	}

	// The responding members may be lagging, so a higher version in the status normally wins. However, if all members
	// are healthy and report a lower version, their volumes have been rolled back, and the members win.
	known := o.Persisted.ClusterVersion
	if reported == "" || (IsLater(known, reported) && !o.AllMembersHealthy()) {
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
	current := seen.ClusterVersion()

	// least is the oldest minor version that may run: the cluster version, or the version that it is being raised to.
	least := current
	if u := seen.Persisted.Upgrade; u != nil && u.Finalizing {
		least = u.TargetVersion
	}
	if strings.HasPrefix(wanted, least+".") {
		return "" // the usual case, without parsing
	}

	to := MinorOf(wanted)
	if to == nil {
		return ""
	}
	if IsLater(least, to.String()) {
		return fmt.Sprintf("version %s is rejected: cluster version %s is final, and no earlier release can read its "+
			"data; use an image of version %[2]s, or restore an earlier backup into a new cluster", wanted, least)
	}

	return unsupportedStep(want, wanted, current, seen)
}

// unsupportedStep completes UnsupportedUpgrade for a valid version wanted that is not known to be too old. It checks
// that wanted is at most one minor version ahead of the cluster version current.
func unsupportedStep(want Spec, wanted, current string, seen Observation) string {
	running := seen.RunningVersions()
	to := MinorOf(wanted)
	from := MinorOf(current + ".0") // MinorOf expects three parts
	if from == nil && len(running) > 0 {
		// The status was lost, and no member reports the cluster version. Assume the oldest release that runs.
		from = running[0]
	}

	switch {
	case from == nil: // a new cluster may start with any version
		return ""
	case slices.ContainsFunc(running, to.EqualTo): // a rollout that has started must be able to finish
		return ""
	case seen.HasCustomTags(): // the tag says nothing about the size of the step
		return ""
	}

	// unfinalized is a version that members already run, but that is later than the cluster version.
	unfinalized, found := Find(running, from.LessThan)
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

// HasCustomTags reports whether any member reports a different minor version than its image tag suggests, as with a tag
// like 2026.12.1.
func (o Observation) HasCustomTags() bool {
	return slices.ContainsFunc(o.Pods, func(p Pod) bool {
		if p.Report == nil {
			return false
		}
		tag, reported := MinorOf(p.Version), MinorOf(p.Report.Version)
		return tag != nil && reported != nil && !tag.EqualTo(reported)
	})
}

// Image returns the image that the members should run. That is the image in the spec, with three exceptions:
//
//   - It is rejected (UnsupportedUpgrade).
//   - It is queued: it is the operator's new default image, and this cluster's turn has not come yet (IsQueued).
//   - It is deferred until a recovery or restore has finished (DeferredImage).
//
// The result is then the last image with which all members were healthy, so that the rest of the spec can still take
// effect. The StatefulSet's image is only the second choice, because it may be a manual edit or a failed release.
func (o Observation) Image(want Spec) string {
	if UnsupportedUpgrade(want, want.Version, o) != "" || o.IsQueued(want) || o.DeferredImage(want) != "" {
		return cmp.Or(o.Persisted.Image, o.TemplateImage(), want.Image)
	}
	return want.Image
}

// DeferredImage returns the image in the spec if it must not be used yet, and "" otherwise.
//
// A recovery, an in-place restore and its cancellation start all members at once, so a bad image would break them all.
// When such an operation starts, it stores an untried image in status.deferredImage. This function keeps the deferral
// until the cluster serves clients, after which a rolling update tries the image on one member first.
//
// If the user changes the image again, the change takes effect immediately, because it may be the fix for a failing
// restore.
func (o Observation) DeferredImage(want Spec) string {
	if o.Persisted.DeferredImage != want.Image {
		return ""
	}

	leader, ok := o.Leader()
	if !ok || !leader.Report.Open || o.Persisted.InPlace.InProgress() {
		return want.Image
	}

	// A recovered cluster serves clients before its other members have joined, and they need a working image too.
	if o.IsRecovered() && len(leader.Membership().Voters()) < int(want.Replicas) {
		return want.Image
	}
	return ""
}

// TemplateImage returns the image in the StatefulSet's template, or "" if there is no StatefulSet.
func (o Observation) TemplateImage() string {
	if o.StatefulSet == nil {
		return ""
	}
	return o.StatefulSet.Image
}

// RunningVersions returns the minor versions that have written the cluster's data, in ascending order. These are the
// versions that the members report, and the image tags of ready Pods whose members do not respond. If no member is
// running, the version in the status is used.
//
// A Pod that has never served clients is ignored, so that a bad image can be reverted. So is a cluster that was never
// opened to clients.
func (o Observation) RunningVersions() []*version.Version {
	var texts []string
	for _, p := range o.Pods {
		switch {
		case p.Joined() && (o.Persisted.Initialized || p.Report.Open):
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
		if v := MinorOf(text); v != nil {
			all = append(all, v)
		}
	}
	slices.SortFunc(all, func(a, b *version.Version) int { return slices.Compare(a.Components(), b.Components()) })
	return all
}

// CommonVersion returns the version that all responding members run. If no member responds, or their versions differ,
// it returns the version from the status.
func CommonVersion(seen Observation) string {
	common := ""
	for _, p := range seen.Pods {
		if !p.Joined() {
			continue
		}
		if common != "" && p.Report.Version != common {
			return seen.Persisted.Version
		}
		common = p.Report.Version
	}
	return cmp.Or(common, seen.Persisted.Version)
}
