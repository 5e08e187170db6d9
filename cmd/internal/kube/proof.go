package kube

import (
	"cmp"
	"context"
	"io"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/cmd/internal/status"
	"raftsman.dev/controllers/resource"
)

// This file tests on demand that the backups can be restored, and reports what verified backups have proven.

// VerifyBackups reads all backups and the archive at a location, runs test restores in a temporary Pod, and writes the
// result to out. If the test fails, the error is the command's output.ExitCode.
func (c Cluster) VerifyBackups(ctx context.Context, at BackupLocation, out io.Writer, progress func(string)) error {
	settings, err := c.backupSettings(ctx, at)
	if err != nil {
		return err
	}

	settings.Verify = true
	command := resource.BackupCommand{Args: []string{"verify"}, Target: settings.Target, Backup: settings}
	if id := c.Status.ClusterID; id != "" {
		command.Args = append(command.Args, "--from-cluster="+id)
	}
	return c.runBackupCommand(ctx, command, out, progress)
}

// recordedProof returns the proven period that the operator has stored in the RaftCluster.
func (c Cluster) recordedProof() admin.ArchiveProof {
	a := cmp.Or(c.Status.Archive, &api.ArchiveStatus{})
	timeOf := func(t *metav1.Time) time.Time { return cmp.Or(t, &metav1.Time{}).Time }
	return admin.ArchiveProof{
		From:  timeOf(a.ProvenFromTime),
		Until: timeOf(a.ProvenUntilTime),
		Time:  timeOf(a.LastProofTime),
	}
}

// checkProof reports the proof from the RaftCluster's status, unless the leader has reported it.
func (c Cluster) checkProof(s *status.Cluster) {
	if s.Has(status.TopicProof) {
		return
	}

	if unproven := c.condition(api.ArchiveUnproven); unproven.Status == metav1.ConditionTrue {
		s.WarnOfProof(c.Status.FullMessage(unproven))
	}
	s.CheckProof(c.recordedProof())
}

// proofDelay is how long it may take until the leader reports the result of a verified backup.
const proofDelay = 5 * time.Minute

// checkRecentProofs warns of the damage that a RaftBackup has found, but that the leader may not have noticed yet.
func checkRecentProofs(s *status.Cluster, backups []api.RaftBackup, now time.Time) {
	for _, b := range backups {
		unproven := meta.FindStatusCondition(b.Status.Conditions, api.ArchiveUnproven)
		if unproven != nil && now.Sub(unproven.LastTransitionTime.Time) < proofDelay {
			s.Add(status.TopicBackups, status.Warning, api.ArchiveUnproven,
				"RaftBackup %s is complete, but %s", b.Name, unproven.Message)
		}
	}
}
