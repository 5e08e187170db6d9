package plan

import (
	"fmt"
	"slices"
)

// Early builds of 0.2.0, such as commit 3669cae2, report the same versions as the release, but cannot do all that it
// can. They are recognized by the incarnation, which is missing from their reports.
//
//	an early build                            so the operator
//	cannot open a later build's data          does not go back to it during a recovery or a restore
//	does not support Azure Blob Storage       refuses an in-place restore from there, instead of stopping the members
//	does not report the end of the archive    assumes that the archive may be newer (see newerArchive)
//
// An archive in Azure needs no check. The member runs, and reports the unsupported location as an archive failure.

// firstClusterVersion is the only cluster version that release 0.2 and its early builds support.
const firstClusterVersion = "0.2"

// RunsFirstRelease reports whether the Pod's member has answered, and runs release 0.2 or one of its early builds.
func (p Pod) RunsFirstRelease() bool {
	return p.Report != nil && p.Report.Supports.Highest == firstClusterVersion
}

// isEarlyBuild reports whether the Pod's member has answered, and is an early build.
func (p Pod) isEarlyBuild() bool {
	return p.RunsFirstRelease() && p.Report.Incarnation == 0
}

// hasLeftEarlyBuild reports whether a member has run the image in the spec, and may thereby have converted its data
// directory to a layout that the previous image cannot open. The previous image counts as an early build unless one of
// its members shows that it is not.
func (o Observation) hasLeftEarlyBuild(want Spec) bool {
	hasRunNewImage := func(p Pod) bool { return p.Image == want.Image && (p.Report != nil || p.HasBeenReady) }
	showsLaterBuild := func(p Pod) bool { return p.Image == o.Persisted.Image && p.Report != nil && !p.isEarlyBuild() }
	return o.Persisted.ClusterVersion == firstClusterVersion &&
		slices.ContainsFunc(o.Pods, hasRunNewImage) &&
		!slices.ContainsFunc(o.Pods, showsLaterBuild)
}

// checkRestoreSource explains why the Job of the requested in-place restore could not read its source, or returns "".
func checkRestoreSource(want Spec, seen Observation) string {
	from := want.InPlace.Restore.Spec.From
	if from == nil || from.Azure == nil {
		return ""
	}

	image := seen.Image(want)
	if seen.unprovenImage(want) != "" { // the restore would defer the rollout
		image = seen.Persisted.Image
	}
	if !slices.ContainsFunc(seen.Pods, func(p Pod) bool { return p.Image == image && p.isEarlyBuild() }) {
		return ""
	}
	return fmt.Sprintf("image %s does not support Azure Blob Storage: upgrade the members first", image)
}
