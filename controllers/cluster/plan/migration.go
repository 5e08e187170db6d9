package plan

import (
	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// A migration creates the cluster as a standby of another running cluster, the source. All members therefore have the
// data before the cut-over, at which the leader freezes the source and opens the cluster.

// sendMigrationSource is the rule that gives each member the source, because any of them may become the leader. They
// keep the credentials only in memory.
func sendMigrationSource(want Spec, seen Observation) (Step, bool) {
	var source *admin.Source // nil cancels the migration of a RaftCluster that was recreated without it
	if want.Migration != nil {
		source = want.Migration.Source
	}
	isUnreadable := want.Migration != nil && source == nil

	p, found := model.Find(seen.Pods, func(p Pod) bool {
		return seen.IsMigrating(p) && p.Report.Migration.SourceDigest != source.Digest()
	})
	return Step{
		Action:    model.RequestMigration{Pod: p, Source: source},
		Reason:    api.ReasonMigrating,
		Operation: seen.Persisted.Operation.Name(),
		Message:   "sending spec.bootstrap.migration to " + p.Name,
	}, found && !isUnreadable && !isDeferred(seen, model.RequestMigration{})
}

// checkMigration reports the progress of a migration in a cluster that has nothing else to do.
func checkMigration(s *situation) finding {
	leader, ok := s.seen.Leader()
	if !ok || leader.Report.Migration == nil || !s.ready() {
		return finding{}
	}

	// Without pending, the step shows that the migration needs the user.
	spec, report := s.want.Migration, leader.Report.Migration
	f := finding{reason: api.ReasonMigrationFailing, operation: api.OperationMigrate, message: report.Describe()}
	switch {
	case spec == nil:
		f.message = "the volumes hold an unfinished migration: set spec.bootstrap.migration, " +
			"or delete the RaftCluster and its volume claims"
	case spec.Problem != "":
		f.message = spec.Problem
	case report.Problem != "":
		f.pending = true
	case report.Phase == admin.MigrationFollowing && !spec.CutOver:
		f.reason = api.ReasonReadyForCutOver
		if len(report.Findings) > 0 {
			f.message += "; review status.migration.findings"
		}
		f.message += "; set spec.bootstrap.migration.cutOver to true"
	default:
		f.pending = true
		f.reason = api.ReasonMigrating
	}
	return f
}
