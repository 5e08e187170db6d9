package main

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"raftsman.dev/cmd/internal/kube"
	"raftsman.dev/cmd/internal/output"
)

// This file defines the commands that work on the stored backups: list-backups, verify and delete-backup.

const inTemporaryPod = `The command runs in a temporary Pod that has the credentials of a backup Job, so your machine
needs no access to the bucket. It also works while the cluster is down.`

func registerLocation(cmd *cobra.Command, at *kube.BackupLocation) {
	f := cmd.Flags()
	f.StringVar(&at.Schedule, "schedule", "", "use the target of this RaftBackupSchedule, instead of spec.backup")
	f.StringVar(&at.Claim, "claim", "", "use this PersistentVolumeClaim, instead of spec.backup")
	cmd.MarkFlagsMutuallyExclusive("schedule", "claim")
}

func (p plugin) newListBackupsCommand() *cobra.Command {
	var at kube.BackupLocation
	cmd := &cobra.Command{
		Use:   "list-backups NAME",
		Short: "List the stored backups, and the times and revisions that can be restored",
		Long: `List the backups in the cluster's backup target, the ranges of times and revisions that can be
restored, and the gaps between them. The list shows which periods verified backups have proven, and
calls everything that was not read unchecked. If it reports a problem or has no usable backup, the
exit code is 2.

` + inTemporaryPod,
		Args: argsBetween(0, 1),
	}
	registerLocation(cmd, &at)

	return p.onCluster(cmd, func(cmd *cobra.Command, c kube.Cluster, _ []string) error {
		return c.ListBackups(cmd.Context(), at, cmd.OutOrStdout(), progressOf(cmd, c.Name))
	})
}

func (p plugin) newVerifyCommand() *cobra.Command {
	var at kube.BackupLocation
	cmd := &cobra.Command{
		Use:   "verify NAME",
		Short: "Test that the backups and the archive can be restored, and print the duration",
		Long: `Read all of the cluster's backups and its whole archive, restore the latest state into temporary
storage, and replay the older archive. The command prints how long the restore took, and exits with 1
if anything is missing or damaged. Use --schedule to run with the verifyStorage and the resources of
that schedule.

The test changes neither the cluster nor the backups. To record the proven period in the status, take
a verified backup with ` + "`kubectl raft backup --verify`" + `.

` + inTemporaryPod,
		Args: argsBetween(0, 1),
	}
	registerLocation(cmd, &at)

	return p.onCluster(cmd, func(cmd *cobra.Command, c kube.Cluster, _ []string) error {
		return c.VerifyBackups(cmd.Context(), at, cmd.OutOrStdout(), progressOf(cmd, c.Name))
	})
}

func (p plugin) newDeleteBackupCommand() *cobra.Command {
	var at kube.BackupLocation
	var clusterID string
	var confirmed bool
	cmd := &cobra.Command{
		Use:   "delete-backup NAME BACKUP",
		Short: "Delete a stored backup and its RaftBackup",
		Long: `Delete a backup from its backup target, and then its RaftBackup, if it has one. The archive is not
deleted, but the times before the oldest remaining backup can no longer be restored. You cannot delete
the last intact backup of the current history.

` + inTemporaryPod,
		Example: "  kubectl raft delete-backup demo before-upgrade",
		Args:    argsBetween(2, 2),
	}
	registerLocation(cmd, &at)
	cmd.Flags().StringVar(&clusterID, "from-cluster", "",
		"cluster ID, required if several clusters have a backup with this name")
	cmd.Flags().BoolVarP(&confirmed, "yes", "y", false, "skip the confirmation prompt")

	return p.onCluster(cmd, func(cmd *cobra.Command, c kube.Cluster, args []string) error {
		deletion, err := c.PlanDeletion(cmd.Context(), at, args[0], clusterID)
		if err != nil {
			return err
		}

		question := fmt.Sprintf("Delete the backup %s of %s in namespace %s?", args[0], c.Name, c.Namespace)
		if !confirmed && !output.Confirm(cmd, question) {
			return errors.New("nothing was changed: canceled at the confirmation prompt (--yes skips the prompt)")
		}

		err = c.DeleteBackup(cmd.Context(), deletion, cmd.OutOrStdout(), progressOf(cmd, c.Name))
		if _, hasPrintedCause := errors.AsType[output.ExitCode](err); hasPrintedCause {
			return fmt.Errorf("the deletion has failed; to list the backups, run: kubectl raft list-backups -n %s %s",
				c.Namespace, c.Name)
		}
		return err
	})
}
