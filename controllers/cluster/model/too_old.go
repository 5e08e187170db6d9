package model

import "fmt"

// The operator manages members of its own minor version and of the previous minor version. It no longer knows which
// flags, requests and files an older member accepts, so any change could stop such a member. For the operator 0.4.0:
//
//	cluster version   the members run, or would run   the operator
//	0.3               anything                        manages the cluster; UnsupportedUpgrade rejects an old image
//	0.2               0.3.0                           manages the cluster, so that its upgrade can be finalized
//	0.2, or none yet  0.2.0                           changes nothing, and reports why
//
// A hibernated cluster has no running member, so it is managed again as soon as its spec has an image of 0.3.

// TooOld explains why the cluster is too old for this operator, or returns "" if it is not.
func TooOld(want Spec, seen Observation) string {
	if current := seen.ClusterVersion(); current != "" && !want.isTooOld(current+".0") {
		return ""
	}

	for _, p := range seen.Pods {
		release := seen.knownRelease(p.Image, "")
		if p.Joined() && (seen.IsMember(p) || seen.Persisted.ClusterID == "") {
			release = p.Report.Version
		}
		if want.isTooOld(release) {
			return fmt.Sprintf("%s runs release %s, which is too old for the operator %s: the cluster keeps running, "+
				"but is not repaired or changed, and its certificates are not renewed; roll the operator back, and "+
				"upgrade the cluster one minor version at a time", p.Name, release, want.OperatorVersion)
		}
	}

	image, tag := seen.Image(want), ""
	if image == want.Image {
		tag = want.Version
	}
	if release := seen.knownRelease(image, tag); want.isTooOld(release) {
		return fmt.Sprintf("image %s has release %s, which is too old for the operator %s: the cluster is not "+
			"changed until spec.image has a supported version, which must not skip a minor version",
			image, release, want.OperatorVersion)
	}
	return ""
}

// isTooOld reports whether a release is more than one minor version behind the operator. It returns false if either
// version is unknown.
func (s Spec) isTooOld(release string) bool {
	own, other := MinorOf(s.OperatorVersion), MinorOf(release)
	return own != nil && other != nil && other.LessThan(own) && !follows(own, other)
}

// knownRelease returns the release that the members have reported for image, and otherwise fallback.
func (o Observation) knownRelease(image, fallback string) string {
	if image == o.Persisted.Image && o.Persisted.Version != "" {
		return o.Persisted.Version
	}
	return fallback
}
