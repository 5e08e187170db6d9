package plan

import (
	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// Migration is spec.bootstrap.migration of a cluster that is not initialized.
type Migration struct {
	// Source is nil if its credentials cannot be read. Problem then says why.
	Source  *admin.Source
	Problem string
	CutOver bool
}

// migrate takes the place of requestBootstrap. The first member performs the migration, and this step keeps its request
// equal to the spec. After the cut-over that member is the only voter, and the cluster is initialized at once, because
// the source is frozen.
//
// The cut-over is requested only when the member is ready for it. Only the operator can open the new cluster, so a
// member must not freeze the source hours after the request, when no operator may run.
func migrate(want Spec, seen Observation, first Pod) Step {
	s := Step{Reason: api.ReasonMigrating, Operation: api.OperationMigrate}
	spec, report := want.Migration, first.Report.Migration
	if spec == nil { // the RaftCluster was created again without it
		s.Action = RequestMigration{Pod: first}
		s.Message = "spec.bootstrap.migration is not set: canceling the migration"
		return s
	}
	if spec.Problem != "" {
		s.Action = None{}
		s.Reason, s.Message = api.ReasonMigrationFailing, spec.Problem
		return s
	}

	current := report != nil && report.ClusterID == seen.Persisted.ClusterID &&
		report.SourceDigest == spec.Source.Digest()
	caughtUp := current && (report.Phase == admin.MigrationFollowing || report.Phase == admin.MigrationCuttingOver)
	cutOver := spec.CutOver && caughtUp
	if !current || report.CutOver != cutOver {
		s.Action = RequestMigration{Pod: first, Source: spec.Source, CutOver: cutOver}
		s.Message = "sending spec.bootstrap.migration to " + first.Name
		return s
	}

	s.Action, s.Message = Wait{}, report.Describe()
	switch {
	case report.Problem != "":
		s.Reason = api.ReasonMigrationFailing
	case report.Phase == admin.MigrationFollowing && !spec.CutOver:
		s.Action, s.Reason = None{}, api.ReasonReadyForCutOver
		s.Message += "; set spec.bootstrap.migration.cutOver to true"
	}
	return s
}

// migrationStatus returns status.migration, given its previous value.
func migrationStatus(want Spec, seen Observation, before *api.MigrationStatus) *api.MigrationStatus {
	first, answers := seen.podOfMember(seen.Persisted.BootstrapMember)
	complete := before != nil && before.Phase == api.PhaseComplete
	switch {
	case !answers || complete:
		return before
	case first.Report.Migration != nil:
		m := first.Report.Migration
		return &api.MigrationStatus{
			Phase:         api.Phase(m.Phase),
			CopiedBytes:   m.CopiedBytes,
			SnapshotBytes: m.SnapshotBytes,
			Revision:      m.Revision,
			Lag:           max(m.SourceRevision-m.Revision, 0),
			Findings:      m.Findings,
		}
	case seen.isMember(first) && (want.Migration != nil || before != nil):
		return &api.MigrationStatus{Phase: api.PhaseComplete, Revision: first.Report.Revision}
	}

	return nil
}
