package plan

import (
	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// A standby is created like an empty cluster, and is then opened as a standby. From then on its leader does the work,
// and decides when a promotion is safe (see package node/standby). The operator only passes on the role that the spec
// wants, and reports. All other rules treat a standby like any cluster. A migration uses a standby too (migration.go).

// standbyProblem explains why the leader cannot make the cluster a standby, or returns "".
func standbyProblem(leader Pod) string {
	version := leader.Report.ClusterVersion
	if !leader.Report.Open { // opening a new cluster raises the version
		version = leader.Report.Supports.Highest
	}
	if !api.PredatesStandbys(version) {
		return ""
	}
	return "spec.standby and spec.bootstrap.migration need the cluster version " + api.FirstVersionWithStandbys +
		", but the cluster has " + version + ": upgrade the members, and finalize the upgrade"
}

// wantedRole returns the role that the spec requests.
func wantedRole(want Spec, leader Pod) admin.RoleRequest {
	switch {
	case leader.Report.Migration != nil:
		return admin.RoleRequest{Standby: want.Migration == nil || !want.Migration.CutOver}
	case want.Standby && want.Migration == nil:
		return admin.RoleRequest{Standby: true}
	}
	return admin.RoleRequest{Confirmation: want.Confirmation, Detach: want.Detach, AwaitsRelease: want.AwaitsRelease}
}

// updateRole is the rule that passes the wanted role on to the leader. It precedes the rules that may wait, because
// clients may be waiting for it.
func updateRole(want Spec, seen Observation) (Step, bool) {
	leader, ok := seen.Leader()
	if !ok || !leader.Report.Open || standbyProblem(leader) != "" || isDeferred(seen, model.SetRole{}) {
		return Step{}, false
	}

	request, now := wantedRole(want, leader), leader.Report.Standby
	isInForce := !request.Standby
	if now != nil {
		hasSameTerms := now.Confirmation == request.Confirmation && now.AwaitsRelease == request.AwaitsRelease
		isInForce = now.Promote != request.Standby && hasSameTerms
	}

	s := Step{Action: model.SetRole{Leader: leader, Request: request}, Operation: seen.Persisted.Operation.Name()}
	switch {
	case leader.Report.Migration != nil:
		s.Reason = api.ReasonMigrating
		s.Message = "passing spec.bootstrap.migration.cutOver on to the leader"
	case request.Standby:
		s.Reason = api.ReasonSwitchingOver
		s.Message = "spec.standby is true: making the cluster a standby"
	default:
		s.Reason = api.ReasonPromoting
		s.Message = "spec.standby is false: requesting the promotion"
	}
	return s, !isInForce
}

// cancelRestoreOfStandby returns the next step toward abandoning the initial restore of a cluster that has been made a
// standby since. That restore would otherwise take the location over as soon as its owner is silent.
func cancelRestoreOfStandby(seen Observation, s Step) Step {
	s.Message = "spec.standby is true: canceling the restore"
	if seen.Job != nil {
		return deleteJob(seen.Job, s)
	}
	s.Action = model.PatchStatus{AbandonCluster: true}
	return s
}

// checkStandby keeps a standby from being reported as ready unless it follows its source.
func checkStandby(s *situation) finding {
	leader, ok := s.seen.Leader()
	if !ok || (!model.IsStandby(s.want, s.seen) && s.want.Migration == nil) {
		return finding{}
	}
	if why := standbyProblem(leader); why != "" {
		return s.refusedSpec(api.ReasonUnsupportedUpgradePath, why)
	}

	report := leader.Report.Standby
	if report == nil || report.IsMigration || !s.ready() {
		return finding{}
	}

	f := finding{pending: true, reason: api.ReasonCatchingUp, message: report.Describe()}
	switch {
	case !s.want.Standby:
		f.reason = api.ReasonPromoting
	case s.want.StandbyKeyProblem != "":
		f.reason = api.ReasonNotFollowing
		f.message = s.want.StandbyKeyProblem
	case report.IsSettled():
		return finding{message: f.message}
	case report.Phase == admin.StandbyHandingOver:
		f.reason = api.ReasonSwitchingOver
	case report.Phase == admin.StandbyStalled:
		f.reason = api.ReasonNotFollowing
	case report.Phase == admin.StandbyDiverged:
		f.reason = api.ReasonNotFollowing
		f.stalled = api.ReasonNotFollowing
	}
	return f
}
