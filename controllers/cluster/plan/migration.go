package plan

import (
	"cmp"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// A migration creates the cluster as a standby of another running cluster, the source. All members therefore have the
// data before the cut-over, at which the leader freezes the source and opens the cluster.

// Migration is spec.bootstrap.migration, until it is complete.
type Migration struct {
	// Source is nil if the credentials cannot be read, in which case Problem explains why.
	Source  *admin.Source
	Problem string
	CutOver bool
}

// sendMigrationSource is the rule that gives each member the source, because any of them may become the leader. They
// keep the credentials only in memory.
func sendMigrationSource(want Spec, seen Observation) (Step, bool) {
	var source *admin.Source // nil cancels the migration of a RaftCluster that was recreated without it
	if want.Migration != nil {
		source = want.Migration.Source
	}
	isUnreadable := want.Migration != nil && source == nil

	p, found := find(seen.Pods, func(p Pod) bool {
		return seen.isMigrating(p) && p.Report.Migration.SourceDigest != source.Digest()
	})
	return Step{
		Action:    RequestMigration{Pod: p, Source: source},
		Reason:    api.ReasonMigrating,
		Operation: seen.Persisted.Operation.Name(),
		Message:   "sending spec.bootstrap.migration to " + p.Name,
	}, found && !isUnreadable && !seen.isDeferred(RequestMigration{})
}

func (o Observation) isMigrating(p Pod) bool { return o.isMember(p) && p.Report.Migration != nil }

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

// migrationStatus computes status.migration, given its previous value before. Users switch their clients when the phase
// is Complete.
func migrationStatus(want Spec, seen Observation, before *api.MigrationStatus) *api.MigrationStatus {
	leader, hasLeader := seen.Leader()
	hasEnded := before != nil && (before.Phase == api.PhaseComplete || before.Phase == api.PhaseSkipped)

	switch {
	case hasLeader && leader.Report.Migration != nil:
		m := leader.Report.Migration
		return &api.MigrationStatus{
			Phase:         api.Phase(cmp.Or(m.Phase, admin.MigrationChecking)),
			CopiedBytes:   m.CopiedBytes,
			SnapshotBytes: m.SnapshotBytes,
			Revision:      m.Revision,
			Lag:           max(m.SourceRevision-m.Revision, 0),
			Findings:      m.Findings,
		}
	case hasEnded || (want.Migration == nil && before == nil):
		return before
	case hasLeader && leader.Report.Open:
		return &api.MigrationStatus{Phase: api.PhaseComplete, Revision: leader.Report.Revision}
	}
	return &api.MigrationStatus{Phase: api.Phase(admin.MigrationChecking)}
}
