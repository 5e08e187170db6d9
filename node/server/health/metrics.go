package health

import (
	"time"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/metrics"
)

// RegisterMetrics registers the health and readiness metrics.
func (r *Readiness) RegisterMetrics(to *metrics.Registry) {
	to.Flag("raftsman_ready",
		"1 while this member is ready to serve clients, as /readyz reports it.",
		func() bool { return r.UnreadyReason() == "" })
	to.Flag("raftsman_healthy",
		"1 while this member completes linearizable reads and writes to its log within three election timeouts.",
		func() bool { return r.Verdict().Unhealthy == nil })
	to.Register(metrics.Metric{
		Name:   "raftsman_unhealthy_cause",
		Type:   metrics.TypeGauge,
		Labels: []string{"cause"},
		Help: "1 while this member is unhealthy. " +
			"Causes: Starting, Disk, DiskFull, NoLeader, Network, Lagging, Store.",
	}, func(s metrics.Series) {
		if u := r.Verdict().Unhealthy; u != nil {
			s.Value(1, string(u.Cause))
		}
	})
	to.Flag("raftsman_sends_clients_away",
		"1 while this member is unhealthy, and makes its clients use other members.",
		func() bool { return r.Verdict().SendsClientsAway() })
	to.Counter("etcd_server_health_failures",
		"Requests of /health that this member answered with a failure.",
		r.healthFailures.Load)
	to.Counter("etcd_server_health_success",
		"Requests of /health that this member answered with a success.",
		r.healthSuccesses.Load)
}

func (r *Readiness) countHealth(healthy bool) {
	if healthy {
		r.healthSuccesses.Add(1)
	} else {
		r.healthFailures.Add(1)
	}
}

// RegisterArchiveMetrics registers the backup archive's metrics. status must return nil unless this member is uploading
// to the archive.
func RegisterArchiveMetrics(r *metrics.Registry, status func() *admin.Archive) {
	gauge := func(name, help string, read func(*admin.Archive, metrics.Series)) {
		m := metrics.Metric{Name: name, Type: metrics.TypeGauge, Help: help + " Only a leader that archives has it."}
		r.Register(m, func(s metrics.Series) {
			if archive := status(); archive != nil {
				read(archive, s)
			}
		})
	}

	gauge("raftsman_archive_healthy",
		"1 if uploads succeed on time, and a restore with default settings can replay the archive on a backup.",
		func(a *admin.Archive, s metrics.Series) {
			s.Value(metrics.BoolToFloat(a.Problem == "" && a.RestoreProblem == "" && !a.NeedsBackup))
		})
	gauge("raftsman_archive_owner",
		"1 if this cluster is the recorded owner of the archive's location, and 0 if it is not.",
		func(a *admin.Archive, s metrics.Series) {
			if a.Ownership != (admin.Ownership{}) {
				s.Value(metrics.BoolToFloat(a.Ownership.Problem == ""))
			}
		})
	gauge("raftsman_archive_revision",
		"The newest archived revision.",
		func(a *admin.Archive, s metrics.Series) { s.Value(float64(a.Revision)) })
	gauge("raftsman_archive_rpo_seconds",
		"Age of the newest state that the archive has.",
		func(a *admin.Archive, s metrics.Series) {
			if !a.Until.IsZero() {
				s.Value(a.RPOSeconds)
			}
		})

	proofTime := func(name, help string, read func(admin.ArchiveProof) time.Time) {
		gauge(name, help+" It is absent while the archive is unchecked.", func(a *admin.Archive, s metrics.Series) {
			if at := read(a.Proof); !at.IsZero() {
				s.Value(float64(at.Unix()))
			}
		})
	}
	proofTime("raftsman_archive_proven_from_timestamp_seconds",
		"Start of the newest period that verified backups have proven restorable.",
		func(p admin.ArchiveProof) time.Time { return p.From })
	proofTime("raftsman_archive_proven_until_timestamp_seconds",
		"End of the newest period that verified backups have proven restorable.",
		func(p admin.ArchiveProof) time.Time { return p.Until })
	proofTime("raftsman_archive_last_proof_timestamp_seconds",
		"Time at which a verified backup last extended the proven period.",
		func(p admin.ArchiveProof) time.Time { return p.Time })
	gauge("raftsman_archive_proof_failed",
		"1 if the newest verified backup has found new damage in the archive, or could not test it.",
		func(a *admin.Archive, s metrics.Series) { s.Value(metrics.BoolToFloat(a.Proof.Problem != "")) })
}
