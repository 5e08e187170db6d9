package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// finding is information that a check adds to the step, whichever rule has chosen that step. Empty fields change
// nothing.
//
// A rule knows what it is waiting for, but seldom why that is not happening. The checks supply the cause. During a
// scale-out, for example, the step is built up like this:
//
//	source            reason        stalled            message
//	the rule          its own                          waiting for db-3
//	checkBlockedPod   PodBlocked                       Pod db-3 cannot run: exceeded quota; waiting for db-3
//	checkDeadline     PodBlocked    DeadlineExceeded   ...; operation ScaleOut has made no progress for 10m0s
//
// addFinding maintains these invariants:
//
//   - A finding neither starts nor prevents an action. It can only change None into Wait. The safety of the cluster
//     therefore depends on the rules alone.
//   - Once Stalled is set, later findings change neither Stalled nor Refusal.
type finding struct {
	// pending turns the action None into Wait, so that the cluster is not reported as ready.
	pending bool
	// reason, operation and message replace these fields of the step.
	reason    string
	operation api.OperationType
	message   string
	// cause is prepended to the step's message, and detail is appended.
	cause, detail string
	// stalled and refusal mean that the user must intervene. See the fields of the same names in Step.
	stalled, refusal string
}

// situation is the input of a check, which must not modify it. step includes the findings of the earlier checks.
type situation struct {
	want Spec
	seen Observation
	step Step
	now  time.Time
}

// checks are all run, in this order. The order matters in three ways:
//   - Causes are prepended, so the last check's cause comes first in the message.
//   - If several checks find that the user must intervene, the first one wins.
//   - Several checks report only on a cluster that is still ready. The first of them to make it not ready silences the
//     others.
var checks = []func(*situation) finding{
	checkRolloutProgress,
	checkAdmissionChanges,
	checkUnreadableTemplate,
	checkDeferredSteps,
	checkRefusedSteps,
	checkCopiedVolumes,
	checkLostNodes,
	checkBlockedPod,
	checkUpgradePath,
	checkClassProblem,
	checkUnsupportedMember,
	checkVolumeAttributes,
	checkDeadline,
	checkStartingMembers,
	checkWithheldTemplate,
	checkTLS,
	checkQueue,
	checkNewerMembers,
	checkUnfinalizedUpgrade,
	checkDeferredImage,
	checkCancelableRestore,
	checkClosedAfterRestore,
	checkStrandedAfterRecovery,
	checkRefusedData,
	checkStandby,
	checkMigration,
}

// addFinding merges finding f into the step.
func addFinding(s *Step, f finding) {
	if f.pending && s.Done() {
		s.Action = model.Wait{}
	}
	if f.stalled != "" && s.Stalled == "" {
		s.Stalled, s.Refusal = f.stalled, f.refusal
	}

	s.Reason = cmp.Or(f.reason, s.Reason)
	s.Operation = cmp.Or(f.operation, s.Operation)
	s.Message = cmp.Or(f.message, s.Message)
	if f.cause != "" {
		s.Message = f.cause + "; " + s.Message
	}
	if f.detail != "" {
		s.Message += "; " + f.detail
	}
}

// ready reports whether the cluster is running and matches its spec, according to the rules and the earlier checks.
func (s *situation) ready() bool { return s.step.Healthy() && s.step.Stalled == "" }

// refusedSpec returns a finding that a part of the spec is rejected, or no finding if why is empty. The rest of the
// spec still takes effect, so a step that is working on the rest keeps its message.
func (s *situation) refusedSpec(reason, why string) finding {
	if why == "" || s.want.Paused || s.want.Deleting {
		return finding{}
	}

	f := finding{stalled: reason, refusal: why}
	if s.ready() {
		f.reason, f.message = reason, why
	}
	return f
}

// checkRolloutProgress reports how many Pods a rolling update has replaced.
func checkRolloutProgress(s *situation) finding {
	set := s.seen.StatefulSet
	if s.step.Operation != api.OperationRollingUpdate || set == nil || set.Revision == "" {
		return finding{}
	}

	total := max(len(s.seen.Pods), int(set.Replicas)) // an evicted Pod is missing until it is recreated
	return finding{detail: fmt.Sprintf("%d of %d Pods run the new revision", s.seen.UpdatedPods(), total)}
}

// checkAdmissionChanges reports the fields that admission has changed, if the cluster is otherwise ready.
func checkAdmissionChanges(s *situation) finding {
	changed := s.seen.ChangedByAdmission
	if len(changed) == 0 || !s.ready() {
		return finding{}
	}
	return finding{detail: "an admission webhook or policy has changed " + strings.Join(changed, ", ")}
}

// checkUnreadableTemplate reports a template that cannot be read. Package act builds nothing from such a template.
func checkUnreadableTemplate(s *situation) finding {
	return s.refusedSpec(api.ReasonInvalidSpec, s.want.TemplateProblem)
}

// checkDeferredSteps keeps the cluster from being reported as ready until the deferred steps have succeeded.
func checkDeferredSteps(s *situation) finding {
	hibernated := s.step.Done() && s.step.Reason == api.ReasonHibernated && s.step.Stalled == ""
	atRest := s.ready() || hibernated
	if len(s.seen.Deferred) == 0 || !atRest {
		return finding{}
	}

	retry := s.seen.Deferred[0].AwaitRetry()
	return finding{
		pending:   true,
		reason:    retry.Reason,
		operation: retry.Operation,
		message:   retry.Message,
		stalled:   retry.Stalled,
		refusal:   retry.Refusal,
	}
}

// checkRefusedSteps reports the first deferred step that a retry cannot fix.
func checkRefusedSteps(s *situation) finding {
	for _, d := range s.seen.Deferred {
		if d.Permanent {
			return finding{stalled: api.ReasonInvalidSpec, refusal: d.Refusal}
		}
	}
	return finding{}
}

// checkCopiedVolumes reports desired members whose volumes are copies of other members' volumes. Such members never
// join by themselves, and only the user can decide whether a copy may be deleted.
func checkCopiedVolumes(s *situation) finding {
	if !s.step.Waiting() {
		return finding{}
	}

	// Without a leader the copies may be the only remaining data, so the message must not suggest deleting them. In
	// that case the step's message already lists what each member reports.
	if _, hasLeader := s.seen.Leader(); !hasLeader {
		return finding{}
	}

	var pods, claims []string
	var firstProblem string
	for _, p := range s.seen.Pods {
		if p.Report == nil || p.Report.State != admin.StateCopied || p.Terminating || !s.want.IsDesired(p.Name) {
			continue
		}
		if len(pods) == 0 {
			firstProblem = p.Report.Problem
		}
		pods = append(pods, p.Name)
		if c, ok := s.seen.Claim(p.Name); ok {
			claims = append(claims, c.Name)
		}
	}
	if len(pods) == 0 {
		return finding{}
	}

	return finding{
		reason: api.ReasonMemberUnhealthy,
		cause: fmt.Sprintf("members cannot join because their volumes were copied or moved from other "+
			"members: %s; if you do not need their data, delete the claims (%s) and then the Pods; %s reports%s",
			strings.Join(pods, ", "), strings.Join(claims, ", "), pods[0], model.WithReason(firstProblem)),
	}
}

// checkLostNodes reports nodes that are not ready as the cause of a wait.
func checkLostNodes(s *situation) finding {
	if !s.step.Waiting() {
		return finding{}
	}
	lost := s.seen.DescribeLostNodes()
	if lost == "" {
		return finding{}
	}

	f := finding{reason: s.step.Reason, cause: lost}
	if f.reason == api.ReasonMemberUnhealthy {
		f.reason = api.ReasonNodeNotReady
	}
	if s.want.ReplaceAfterNodeLoss > 0 && f.reason == api.ReasonNodeNotReady {
		f.detail = fmt.Sprintf("a member that is down is replaced once its node has been lost for %s, "+
			"if there are at least two other voters and all are healthy", s.want.ReplaceAfterNodeLoss)
	}
	return f
}

// checkBlockedPod reports the first Pod that Kubernetes cannot run as the cause of a wait, because whatever the step is
// waiting for needs that Pod.
func checkBlockedPod(s *situation) finding {
	if !s.step.Waiting() || len(s.seen.Blocked) == 0 || s.seen.StatefulSet.Terminating {
		return finding{}
	}

	// An error is no failure yet if Kubernetes is still setting up a Pod that the operation has started. Quote it all
	// the same, because it may turn out to be permanent.
	expected := model.ExpectedAbsences(s.want, s.seen, s.step)
	first, hasFailed := model.Find(s.seen.Blocked, func(b model.BlockedPod) bool {
		return !slices.Contains(expected, b.Name)
	})
	if !hasFailed {
		first = s.seen.Blocked[0]
		return finding{detail: fmt.Sprintf("Kubernetes is setting up Pod %s: %s", first.Name, first.Reason)}
	}

	blocked := fmt.Sprintf("Pod %s cannot run: %s", first.Name, first.Reason)
	if s.step.Reason == api.ReasonQuorumLost {
		return finding{detail: blocked} // the lost quorum is more important
	}
	return finding{reason: api.ReasonPodBlocked, cause: blocked}
}

// checkUpgradePath reports that the version in the spec is rejected.
func checkUpgradePath(s *situation) finding {
	return s.refusedSpec(api.ReasonUnsupportedUpgradePath, model.UnsupportedUpgrade(s.want, s.want.Version, s.seen))
}

// checkDeadline reports the cluster as stalled if the step's operation has made no progress for too long.
func checkDeadline(s *situation) finding {
	op := s.step.Operation
	restoring := op == api.OperationRestore && s.step.Reason != api.ReasonPodBlocked
	if restoring || op == api.OperationMigrate {
		return finding{} // their duration depends on the data size, and they report their own failures
	}

	limit := cmp.Or(s.want.ProgressDeadline, model.DefaultDeadline)
	if op == api.OperationRollingUpdate {
		limit += s.want.MinReady // that delay is not a lack of progress
	}
	last := s.seen.Persisted.Operation
	continues := op != "" && last != nil && last.Type == op
	if !continues || s.step.Stalled != "" || s.now.Sub(last.LastProgressTime.Time) <= limit {
		return finding{}
	}
	if s.seen.HasProgressed() {
		return finding{} // this step's status write will record the progress
	}

	return finding{
		stalled: api.ReasonDeadlineExceeded,
		detail:  fmt.Sprintf("operation %s has made no progress for %s", op, limit),
	}
}

// checkWithheldTemplate explains why Pods with an outdated revision are not replaced in a cluster that is otherwise
// ready. The rules do not see these Pods as outdated, because withoutRollout hides that.
func checkWithheldTemplate(s *situation) finding {
	if !s.ready() || !slices.ContainsFunc(s.seen.Pods, s.seen.IsOutdated) {
		return finding{}
	}

	const withheld = "the StatefulSet's template is not rolled out: "
	if why := model.UnsupportedUpgrade(s.want, s.seen.StatefulSet.Version, s.seen); why != "" {
		return finding{
			reason:  api.ReasonUnsupportedUpgradePath,
			message: withheld + why,
			stalled: api.ReasonUnsupportedUpgradePath,
		}
	}
	return finding{
		pending: true,
		reason:  api.ReasonRollingUpdate,
		message: withheld + "another field manager has changed it",
	}
}

// checkTLS keeps the cluster from being reported as ready while spec.tls is not in force.
func checkTLS(s *situation) finding {
	switch {
	case s.seen.TLS.Refusal != "":
		return s.refusedSpec(api.ReasonInvalidSpec, s.seen.TLS.Refusal)
	case s.seen.TLS.Pending != "" && s.ready():
		return finding{pending: true, reason: api.ReasonUpdatingTLS, message: s.seen.TLS.Pending}
	}
	return finding{}
}
