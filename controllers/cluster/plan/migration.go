package plan

import (
	"time"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// A migration creates the cluster as a copy of another running cluster, the source. The first member copies the
// source's data and follows its changes. At the cut-over, which the user requests in the spec, the member freezes the
// source and becomes the first voter of the new cluster. The cluster opens to clients once the other members have
// joined.

// Migration is spec.bootstrap.migration, for a cluster that is not initialized yet.
type Migration struct {
	// Source is nil if the credentials cannot be read, in which case Problem explains why.
	Source  *admin.Source
	Problem string
	CutOver bool
}

// migrate returns the next step of a migration, and is used instead of a normal bootstrap. The member in the Pod first
// performs the migration, and reports the request that it is working on. migrate sends a new request whenever that
// report differs from the spec. After the cut-over, that member is the only voter, and the cluster is initialized
// immediately, because the source is frozen.
//
// The operator passes on the user's cut-over request only once the member has caught up. Otherwise the member could
// freeze the source hours later, when the operator may be down. Only the operator can open the new cluster to clients,
// so neither cluster would then accept writes.
func migrate(want Spec, seen Observation, first Pod) Step {
	s := Step{Reason: api.ReasonMigrating, Operation: api.OperationMigrate}
	spec, report := want.Migration, first.Report.Migration
	if spec == nil { // the RaftCluster was recreated without the migration
		// A request without a source cancels the migration.
		s.Action = RequestMigration{Pod: first}
		s.Message = "spec.bootstrap.migration is not set: canceling the migration"
		return s
	}
	if spec.Problem != "" {
		s.Action = None{}
		s.Reason, s.Message = api.ReasonMigrationFailing, spec.Problem
		return s
	}

	// The report is current if it concerns this cluster and the source in the spec.
	current := report != nil && report.ClusterID == seen.Persisted.ClusterID &&
		report.SourceDigest == spec.Source.Digest()
	caughtUp := current && (report.Phase == admin.MigrationFollowing || report.Phase == admin.MigrationCuttingOver)
	cutOver := spec.CutOver && caughtUp
	if !current || report.CutOver != cutOver {
		s.Action = RequestMigration{Pod: first, Source: spec.Source, CutOver: cutOver}
		s.Message = "sending spec.bootstrap.migration to " + first.Name
		return s
	}

	// Wait means that the migration is making progress by itself, and None that it needs the user.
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

// cutOverAdvice returns the advice to append to the message of awaitQuorum if a cut-over has produced no leader, or "".
//
// Every cut-over has a moment without a leader, between the end of the copy and the first election. The advice destroys
// the copy, so it waits until that moment has lasted too long. The operation changes from Migrate to Bootstrap when the
// moment begins.
func cutOverAdvice(want Spec, seen Observation, now time.Time) string {
	cutsOver := want.Migration != nil && want.Migration.CutOver && !seen.Persisted.Initialized
	op := seen.Persisted.Operation
	isOverdue := op.Name() == api.OperationBootstrap && now.Sub(op.StartTime.Time) > contactPatience
	if !cutsOver || !isOverdue {
		return ""
	}
	return "; the source may be frozen: if that member does not return, " +
		"delete the RaftCluster and its claims, and run etcdctl alarm disarm on the source"
}

// migrationStatus computes status.migration, given its previous value before. A member reports a migration only until
// it has joined the new cluster. The cut-over then continues until the cluster opens, because users switch their
// clients when the phase is Complete.
func migrationStatus(want Spec, seen Observation, before *api.MigrationStatus) *api.MigrationStatus {
	if before != nil && (before.Phase == api.PhaseComplete || before.Phase == api.PhaseSkipped) {
		return before
	}
	migrates := want.Migration != nil || before != nil

	// Any member may show that the cluster is open, because the first member can be lost once the others have joined.
	open, isOpen := find(seen.Pods, func(p Pod) bool { return seen.isMember(p) && p.Report.Open })
	if migrates && isOpen {
		return &api.MigrationStatus{Phase: api.PhaseComplete, Revision: open.Report.Revision}
	}

	first, answers := seen.podOfMember(seen.Persisted.BootstrapMember)
	switch {
	case !answers:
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
	case seen.isMember(first) && migrates:
		return &api.MigrationStatus{Phase: api.Phase(admin.MigrationCuttingOver), Revision: first.Report.Revision}
	}

	return nil
}
