package clusterstatus

import (
	"cmp"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// backupsInEffect returns want without its backup settings if the cluster is a standby that archives nothing.
func backupsInEffect(want model.Spec, seen model.Observation) model.Spec {
	if model.IsStandby(want, seen) || want.Migration != nil {
		leader, ok := seen.Leader()
		want.Archive = ok && leader.Report.Archive != nil
		want.HasBackupTarget = want.Archive
		want.ContinuesBackups = true
	}
	return want
}

// Standby computes status.standby. It is set before a new standby is opened, and stays active until the leader
// reports the promotion. Otherwise, a quick change of the spec could open a cluster that has no data.
func Standby(want model.Spec, seen model.Observation) *api.StandbyStatus {
	before := seen.Persisted.Standby
	leader, ok := seen.Leader()
	if ok && leader.Report.Standby != nil && !leader.Report.Standby.IsMigration {
		return reportedStandby(leader.Report)
	}

	serves := ok && leader.Report.Open && leader.Report.Standby == nil
	switch {
	case serves && !want.Standby && leader.Report.Promotion == "": // the request has never taken effect
		return nil
	case serves && !want.Standby && before != nil:
		return &api.StandbyStatus{Phase: api.PhasePromoted, Promotion: leader.Report.Promotion}
	case !model.IsStandby(want, seen):
		return before
	}

	// Nothing shows that it follows now, but the lag keeps growing from the last known state.
	waiting := *cmp.Or(before, &api.StandbyStatus{})
	waiting.Phase = api.Phase(admin.StandbyWaiting)
	return &waiting
}

func reportedStandby(leader *admin.Status) *api.StandbyStatus {
	s := leader.Standby
	status := &api.StandbyStatus{
		Phase:        api.Phase(cmp.Or(s.Phase, admin.StandbyWaiting)),
		Revision:     s.Revision,
		LagRevisions: s.LagRevisions(),
		Promotion:    leader.Promotion,
	}
	if !s.Until.IsZero() {
		status.SyncTime = new(model.StatusTime(s.Until))
	}
	return status
}

// migrationStatus computes status.migration, given its previous value before. Users switch their clients when the phase
// is Complete.
func migrationStatus(want model.Spec, seen model.Observation, before *api.MigrationStatus) *api.MigrationStatus {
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
