package plan

import (
	"fmt"
	"slices"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// unprovenImage returns the image in the spec if the members were last healthy with a different image, and ""
// otherwise.
func unprovenImage(seen Observation, want Spec) string {
	if seen.Persisted.Image == "" || seen.Persisted.Image == want.Image {
		return ""
	}
	return want.Image
}

// checkDeferredImage explains why the members do not use the image in the spec, if a Pod is blocked or the cluster is
// stalled.
func checkDeferredImage(s *situation) finding {
	inTrouble := len(s.seen.Blocked) > 0 || s.step.Reason == api.ReasonPodBlocked || s.step.Stalled != ""
	if !inTrouble || s.seen.DeferredImage(s.want) == "" {
		return finding{}
	}
	return finding{detail: fmt.Sprintf("image %s is used until the cluster serves clients, or spec.image changes again",
		s.seen.Image(s.want))}
}

// lacksClusterVersion reports whether the member in p runs a release that does not support the leader's cluster
// version. This happens only if the image tag does not reveal the version, because UnsupportedUpgrade rejects such an
// image otherwise.
func lacksClusterVersion(p, leader Pod) bool {
	if p.Report == nil {
		return false
	}
	supports, needed := p.Report.Supports, leader.Report.ClusterVersion
	return model.IsLater(needed, supports.Highest) || model.IsLater(supports.Lowest, needed)
}

// deleteUnsupportedPods is the rule that restarts members whose image keeps them from joining, once the template has
// been corrected. rollingUpdate would never get to them, because the rules before it wait for these members.
func deleteUnsupportedPods(_ Spec, seen Observation, leader Pod, _ *Membership) (Step, bool) {
	for _, p := range seen.Pods {
		if seen.IsOutdated(p) && !p.Terminating && lacksClusterVersion(p, leader) {
			s := deleteOutdatedPod(seen, p, "that lacks the cluster version")
			s.Recreates = model.NewPod(p.Name)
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
	p, found := model.Find(s.seen.Pods, func(p Pod) bool {
		return !s.seen.IsOutdated(p) && lacksClusterVersion(p, leader)
	})
	if !found {
		return finding{}
	}

	return s.refusedSpec(api.ReasonUnsupportedUpgradePath, fmt.Sprintf(
		"%s cannot join: it runs %s, which does not support cluster version %s; use an image of version %[3]s",
		p.Name, p.Report.Version, leader.Report.ClusterVersion))
}

// withoutRollout prevents the rollout of a bad StatefulSet template. A template is bad if its version is rejected, or
// if another field manager has edited it. In the returned copy of seen, all Pods then appear to be up to date, so no
// rule replaces them. With a good template, seen is returned unchanged.
func withoutRollout(seen Observation, want Spec) Observation {
	set := seen.StatefulSet
	withheld := set != nil && (set.Edited || model.UnsupportedUpgrade(want, set.Version, seen) != "")
	if !withheld {
		return seen
	}

	seen.Pods = slices.Clone(seen.Pods)
	for i := range seen.Pods {
		seen.Pods[i].Revision = seen.StatefulSet.Revision
	}
	return seen
}
