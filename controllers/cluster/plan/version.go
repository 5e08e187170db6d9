package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/util/version"
)

// minorOf returns the minor version of a version with three numbers, 1.2 of v1.2.3-rc_1, and nil for anything else.
// Tags of images need not be semantic versions. Patch versions of the same minor version are compatible in both
// directions.
func minorOf(text string) *version.Version {
	numbers, _, _ := strings.Cut(text, "+")
	numbers, _, _ = strings.Cut(numbers, "-")
	v, err := version.ParseGeneric(numbers)
	if err != nil || len(v.Components()) != 3 {
		return nil
	}
	return version.MajorMinor(v.Major(), v.Minor())
}

// follows reports whether a minor version is the one right after another: the next one, or the first of the next major
// version.
func follows(to, from *version.Version) bool {
	return to.EqualTo(from.AddMinor(1)) || to.EqualTo(version.MajorMinor(from.Major()+1, 0))
}

// UnsupportedUpgrade returns why the members must not be updated to a version; empty if they may. An upgrade must not
// skip a minor version, because members are compatible only with the next one. A downgrade is not allowed, because an
// older version may not be able to read data that a newer one wrote. A version that some member already runs is always
// allowed, so that an incomplete upgrade can be completed or reverted: no new feature is in use before the upgrade is
// complete. If the version of the image or of a member cannot be parsed, it is not checked.
func UnsupportedUpgrade(wanted string, seen Observation) string {
	running := seen.runningVersions()
	if slices.ContainsFunc(running, func(r release) bool { return r.version == wanted }) {
		return "" // the usual case, without parsing
	}

	to := minorOf(wanted)
	if to == nil {
		return ""
	}

	skipped, newer := "", ""
	for _, r := range running {
		from := minorOf(r.version)
		switch {
		case from == nil:
		case from.EqualTo(to):
			return "" // completes or reverts an upgrade in progress
		case to.LessThan(from):
			newer = fmt.Sprintf("version %s is refused: %s runs %s, no member runs %s any more, "+
				"and downgrades are not supported; use an image of version %s or later",
				wanted, r.member, r.version, to, from)
		case !follows(to, from):
			skipped = fmt.Sprintf("version %s is refused: %s runs %s, and an upgrade must not skip a minor version; "+
				"upgrade to the one after %s first",
				wanted, r.member, r.version, from)
		}
	}

	return cmp.Or(skipped, newer)
}

// Image returns the image that the members should have: the image in the spec or, while its version is refused, in the
// StatefulSet. So everything else in the spec takes effect.
func (o Observation) Image(want Spec) string {
	if o.StatefulSet != nil && o.StatefulSet.Image != "" && UnsupportedUpgrade(want.Version, o) != "" {
		return o.StatefulSet.Image
	}
	return want.Image
}

// release is a version and the name of the member that runs it.
type release struct{ member, version string }

// runningVersions returns the versions that have written the cluster's data: those that the members report, and the
// image tags of ready Pods whose members do not answer. A Pod that has never served clients does not count, so that a
// bad image can be reverted. Neither does a cluster that was never opened to clients.
//
// While no member runs, the version in the status counts. Otherwise an outage would let a refused version into the
// template, and deleteDeadPods would start all members with it.
func (o Observation) runningVersions() []release {
	var all []release
	for _, p := range o.Pods {
		switch {
		case p.joined() && (o.Persisted.Initialized || p.Report.Open):
			all = append(all, release{p.Name, p.Report.Version})
		case p.Report == nil && p.Ready:
			all = append(all, release{p.Name, p.Version})
		}
	}

	if len(all) == 0 && o.Persisted.Initialized && o.Persisted.Version != "" {
		all = append(all, release{"the cluster", o.Persisted.Version})
	}
	return all
}

// commonVersion returns the version that all answering members run. While none answers, or their versions differ, the
// previous one stays. During an upgrade from 1.5 to 1.6 that is 1.5, from which UnsupportedUpgrade allows just these
// two.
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

// withoutRollout returns the observation as if no Pod had an outdated revision, while the StatefulSet's template must
// not be rolled out: its version is refused, or another manager has changed it.
func (o Observation) withoutRollout() Observation {
	set := o.StatefulSet
	withheld := set != nil && (set.Edited || UnsupportedUpgrade(set.Version, o) != "")
	if !withheld {
		return o
	}

	o.Pods = slices.Clone(o.Pods)
	for i := range o.Pods {
		o.Pods[i].Revision = o.StatefulSet.Revision
	}
	return o
}
