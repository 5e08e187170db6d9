package plan

import (
	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1alpha1"
)

// Migration is spec.migrateFrom of a cluster that is not initialized.
type Migration struct {
	// Source is nil if its credentials cannot be read. Problem then says why.
	Source  *admin.Source
	Problem string
	CutOver bool
}

// migrate takes the place of requestBootstrap. The first member performs the migration, and this step keeps its request equal to the
// spec. After the cut-over that member is the only voter, and the cluster is initialized at once, because etcd is frozen.
//
// The cut-over is requested only when the member is ready for it. Only the operator can open the new cluster, so a member must not
// freeze etcd hours after the request, when no operator may run.
func migrate(want Spec, seen Observation, first Pod) Step {
	s := Step{Reason: api.ReasonMigrating, Operation: api.OperationMigrate}
	w, is := want.Migration, first.Report.Migration
	if w == nil { // the RaftCluster was created again without it
		s.Action, s.Message = RequestMigration{Pod: first}, "spec.migrateFrom is not set: canceling the migration"
		return s
	}
	current := is != nil && is.ClusterID == seen.Persisted.ClusterID && is.SourceDigest == w.Source.Digest()
	cutOver := w.CutOver && current && (is.Phase == admin.MigrationFollowing || is.Phase == admin.MigrationCuttingOver)
	switch {
	case w.Problem != "":
		s.Action, s.Reason, s.Message = None{}, api.ReasonMigrationFailing, w.Problem
	case !current || is.CutOver != cutOver:
		s.Action, s.Message = RequestMigration{Pod: first, Source: w.Source, CutOver: cutOver}, "sending spec.migrateFrom to "+first.Name
	case is.Problem != "":
		s.Action, s.Reason, s.Message = Wait{}, api.ReasonMigrationFailing, is.Describe()
	case is.Phase == admin.MigrationFollowing && !w.CutOver:
		s.Action, s.Reason, s.Message = None{}, api.ReasonReadyForCutOver, is.Describe()+"; set spec.migrateFrom.cutOver to true"
	default:
		s.Action, s.Message = Wait{}, is.Describe()
	}
	return s
}

// migrationStatus returns status.migration, given its previous value.
func migrationStatus(want Spec, seen Observation, before *api.MigrationStatus) *api.MigrationStatus {
	first, answers := seen.podOfMember(seen.Persisted.BootstrapMember)
	switch {
	case !answers || before != nil && before.Phase == api.PhaseComplete:
		return before
	case first.Report.Migration != nil:
		m := first.Report.Migration
		return &api.MigrationStatus{
			Phase: api.Phase(m.Phase), CopiedBytes: m.CopiedBytes, SnapshotBytes: m.SnapshotBytes, Revision: m.Revision, Lag: max(m.SourceRevision-m.Revision, 0), Findings: m.Findings,
		}
	case seen.isMember(first) && (want.Migration != nil || before != nil):
		return &api.MigrationStatus{Phase: api.PhaseComplete, Revision: first.Report.Revision}
	}
	return nil
}
