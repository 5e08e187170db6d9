package plan

import (
	"slices"
	"time"

	"raftsman.dev/api/admin"
	"raftsman.dev/controllers/cluster/model"
)

// The rule deleteDeadPods updates Pods even without a quorum, because a new template may be what brings their members
// back. However, the new template may also be broken. For example, a rolling update is stuck at db-2, whose new image
// does not exist. If db-0 crashes now or its node reboots, the kubelet restarts it within seconds, whereas replacing
// its Pod would lose the quorum until the spec is corrected.
//
// A template is therefore tried on one Pod, the canary, before it replaces a template that has worked:
//
//	the dead Pod         the new template                         result
//	has never worked     anything                                 replace the Pod: nothing is lost
//	has worked           has no other Pod to be tried on          replace the Pod: it is the canary
//	has worked           has passed on another Pod                replace the Pod
//	has worked           is being tried, or has failed            keep the Pod, unless restarting it fails too
//
// The decision depends only on the Pods, and not on the RaftCluster's status. It thus stays the same if the user pauses
// the cluster, starts another operation or edits the spec again.

// restartPatience is how long a Pod may fail to run before the operator gives up on its old template. The kubelet
// doubles its delay after each crash, from ten seconds, so the delay exceeds this limit after the fifth crash in a row.
const restartPatience = time.Minute

// isBetterOffRestarting reports whether the dead, outdated Pod p is more likely to come back with its old template than
// with the new one.
func isBetterOffRestarting(seen Observation, p Pod) bool {
	if !p.HasBeenReady || p.FailingFor > restartPatience {
		return false
	}

	hasPassed := func(other Pod) bool { return !seen.IsOutdated(other) && vouchesForTemplate(seen, other, p) }
	return hasCanary(seen) && !slices.ContainsFunc(seen.Pods, hasPassed)
}

// hasCanary reports whether a Pod has the new template, or can get it without replacing a Pod that has worked.
func hasCanary(seen Observation) bool {
	if len(seen.Pods) < int(seen.StatefulSet.Replicas) {
		return true // the missing Pod will be created from the new template
	}
	return slices.ContainsFunc(seen.Pods, func(p Pod) bool {
		return !seen.IsOutdated(p) || p.Terminating || !p.HasBeenReady
	})
}

// vouchesForTemplate reports whether canary shows that its template works well enough to give it to the Pod dead.
func vouchesForTemplate(seen Observation, canary, dead Pod) bool {
	switch {
	case canary.IsSteady():
		return true
	case canary.Report == nil || canary.SidecarFailing:
		return false
	case canary.HasBeenReady:
		return true
	}

	// The member runs, but has never been ready. That is excused only if it had no members to form a quorum with: the
	// dead member was already down when the canary was created, and the old template runs no other member.
	runsOldTemplate := func(p Pod) bool { return p.Revision == dead.Revision && p.Report != nil }
	return !canary.CreatedAt.Before(dead.UnreadySince) && !slices.ContainsFunc(seen.Pods, runsOldTemplate)
}

// unprovenPod returns an updated Pod that must stay ready for longer before the rolling update may replace next, or
// false if there is none. A template can fail some time after its start, and would otherwise have reached all Pods by
// then. The delay protects only what works:
//
//   - If next does not serve clients, nothing is lost by replacing it, and the update may be its repair.
//   - If a Pod with the wanted template is older than next, that template ran first, and the user is rolling back.
func unprovenPod(seen Observation, want Spec, next Pod) (Pod, bool) {
	ranFirst := func(p Pod) bool { return !seen.IsOutdated(p) && p.CreatedAt.Before(next.CreatedAt) }
	if !seen.IsServingVoter(next.Name) || slices.ContainsFunc(seen.Pods, ranFirst) {
		return Pod{}, false
	}
	return model.Find(seen.Pods, func(p Pod) bool { return !seen.IsOutdated(p) && p.ReadyFor < want.MinReady })
}

// deleteNeverReadyPods is the rule that deletes outdated Pods whose members run but have never been ready, if the
// quorum is lost. For example, two of three Pods have a wrong DNS setting, and the user has reverted the spec. The Pods
// are not dead, and the rolling update cannot replace them, because it needs a leader.
func deleteNeverReadyPods(_ Spec, seen Observation) (Step, bool) {
	if !seen.Persisted.Initialized || seen.Verdict().Quorum != admin.QuorumLost {
		return Step{}, false
	}

	for _, p := range seen.Pods {
		if p.HasBeenReady || !seen.IsMember(p) || !seen.IsOutdated(p) || p.Terminating {
			continue
		}
		if seen.DeletionLosesNeededData(p) {
			continue
		}

		s := deleteOutdatedPod(seen, p, "and has never been ready")
		s.Recreates = model.NewPod(p.Name)
		return s, true
	}
	return Step{}, false
}
