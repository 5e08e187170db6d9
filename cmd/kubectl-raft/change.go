package main

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"
	"k8s.io/apimachinery/pkg/api/meta"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/cmd/internal/kube"
	"raftsman.dev/cmd/internal/output"
	"raftsman.dev/node/progress"
)

// This file defines the commands that ask the operator to do something: restart, pause, resume, replace,
// finalize-upgrade and backup.

// announce prints what the operator will do and how to follow its progress. It warns if the cluster is paused.
func announce(cmd *cobra.Command, c kube.Cluster, what string) {
	fmt.Fprintf(cmd.OutOrStdout(), "The operator %s. Follow it with: kubectl raft status -n %s %s -w\n",
		what, c.Namespace, c.Name)
	if c.Spec.Paused {
		warn(cmd, fmt.Sprintf("%s is paused: nothing happens until you run: kubectl raft resume -n %s %[1]s",
			c.Name, c.Namespace))
	}
}

func (p plugin) newRestartCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "restart NAME",
		Short: "Perform a rolling restart of the members",
		Long: `Perform a rolling restart. The operator restarts the members one at a time, and the leader last. The
command sets the raftsman.dev/restartedAt annotation and returns without waiting.`,
		Args: argsBetween(1, 1),
	}

	return p.onCluster(cmd, func(cmd *cobra.Command, c kube.Cluster, _ []string) error {
		if err := c.Restart(cmd.Context(), time.Now()); err != nil {
			return err
		}
		announce(cmd, c, "restarts the members of "+c.Name)
		return nil
	})
}

func (p plugin) newPauseCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "pause NAME",
		Short: "Pause reconciliation, so that the operator makes no changes or repairs",
		Long: `Pause reconciliation by setting spec.paused, so that the operator makes no changes or repairs. The
members keep serving clients, and the operator still updates the status and renews certificates.`,
		Args: argsBetween(1, 1),
	}

	return p.onCluster(cmd, func(cmd *cobra.Command, c kube.Cluster, _ []string) error {
		if err := c.SetPaused(cmd.Context(), true); err != nil {
			return err
		}
		fmt.Fprintf(cmd.OutOrStdout(), "The operator will not change or repair the cluster until you run: "+
			"kubectl raft resume -n %s %s\n",
			c.Namespace, c.Name)
		return nil
	})
}

func (p plugin) newResumeCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "resume NAME",
		Short: "Resume reconciliation of a paused cluster",
		Long:  "Resume reconciliation of a paused cluster by setting spec.paused to false.",
		Args:  argsBetween(1, 1),
	}

	return p.onCluster(cmd, func(cmd *cobra.Command, c kube.Cluster, _ []string) error {
		if err := c.SetPaused(cmd.Context(), false); err != nil {
			return err
		}
		announce(cmd, c, "manages "+c.Name+" again")
		return nil
	})
}

func (p plugin) newReplaceCommand() *cobra.Command {
	var confirmed bool
	cmd := &cobra.Command{
		Use:   "replace NAME MEMBER",
		Short: "Replace a member with a new member that has an empty volume",
		Long: `Replace a member. Once all other voters are healthy, the operator removes the member, deletes its
volume and Pod, and adds a new member with the same name, possibly on another node.

The command sets the raftsman.dev/replace-member annotation to the member's ID and returns without
waiting.`,
		Example: "  kubectl raft replace demo demo-1",
		Args:    argsBetween(2, 2),
	}
	cmd.Flags().BoolVarP(&confirmed, "yes", "y", false, "skip the confirmation prompt")

	p.onCluster(cmd, func(cmd *cobra.Command, c kube.Cluster, args []string) error {
		m, err := c.Replaceable(args[0])
		if err != nil {
			return err
		}

		question := fmt.Sprintf("Replace %s (member %s) in namespace %s, and delete its volume?",
			m.Name, m.ID, c.Namespace)
		if !confirmed && !output.Confirm(cmd, question) {
			return errors.New("nothing was changed: canceled at the confirmation prompt (--yes skips the prompt)")
		}

		if err := c.Replace(cmd.Context(), m); err != nil {
			return err
		}
		announce(cmd, c, "replaces "+m.Name)
		return nil
	})

	cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
		if len(args) == 1 {
			return p.completeMember(cmd, args, typed)
		}
		return p.completeCluster(cmd, args, typed)
	}
	return cmd
}

func (p plugin) newFinalizeCommand() *cobra.Command {
	var confirmed bool
	cmd := &cobra.Command{
		Use:   "finalize-upgrade NAME",
		Short: "Finalize an upgrade now; you cannot roll back afterwards",
		Long: `Finalize an upgrade. As soon as all members are healthy, the operator raises the cluster version to
the release that they run. After that, you cannot roll back to an earlier release.

The command sets the raftsman.dev/finalize-upgrade annotation to the new cluster version and returns
without waiting.`,
		Args: argsBetween(1, 1),
	}
	cmd.Flags().BoolVarP(&confirmed, "yes", "y", false, "skip the confirmation prompt")

	return p.onCluster(cmd, func(cmd *cobra.Command, c kube.Cluster, _ []string) error {
		upgrade := c.Status.Upgrade
		if upgrade == nil {
			return fmt.Errorf("%s has no upgrade to finalize: all members must first be healthy with a release after "+
				"its cluster version %s", c.Name, c.Status.ClusterVersion)
		}
		if upgrade.Problem != "" {
			return fmt.Errorf("cannot finalize the upgrade of %s, because %s", c.Name, upgrade.Problem)
		}

		question := fmt.Sprintf("Finalize the upgrade of %s in namespace %s to %s? You cannot roll back to "+
			"%s afterwards.",
			c.Name, c.Namespace, upgrade.TargetVersion, c.Status.ClusterVersion)
		if !confirmed && !output.Confirm(cmd, question) {
			return errors.New("nothing was changed: canceled at the confirmation prompt (--yes skips the prompt)")
		}

		if err := c.FinalizeUpgrade(cmd.Context(), upgrade.TargetVersion); err != nil {
			return err
		}
		announce(cmd, c, "finalizes the upgrade of "+c.Name)
		return nil
	})
}

// backupOptions holds the flags of `kubectl raft backup`.
type backupOptions struct {
	kube.BackupOptions
	wait   bool
	format output.Format
}

func (p plugin) newBackupCommand() *cobra.Command {
	var o backupOptions
	cmd := &cobra.Command{
		Use:   "backup NAME",
		Short: "Take an on-demand backup",
		Long: `Create a RaftBackup and wait for it to complete. The backup uses the settings of the cluster's
RaftBackupSchedule, or spec.backup if there is no schedule. The retention policy of a schedule never
deletes an on-demand backup. See also list-backups and delete-backup.`,
		Example: `  kubectl raft backup demo
  kubectl raft backup demo --claim backups --name before-upgrade`,
		Args: argsBetween(1, 1),
	}

	f := cmd.Flags()
	f.StringVar(&o.Name, "name", "", "name of the RaftBackup (default: NAME-TIME)")
	f.StringVar(&o.Schedule, "schedule", "", "RaftBackupSchedule to take the settings from, if the cluster has several")
	f.StringVar(&o.Claim, "claim", "", "PersistentVolumeClaim to write to, instead of the cluster's backup target")
	f.BoolVar(&o.Verify, "verify", false, "verify the backup and the archive with test restores")
	f.BoolVar(&o.wait, "wait", true, "wait until the backup is complete")
	cmd.MarkFlagsMutuallyExclusive("schedule", "claim")
	o.format.Register(cmd)
	return p.onCluster(cmd, o.run)
}

func (o *backupOptions) run(cmd *cobra.Command, c kube.Cluster, _ []string) error {
	backup, err := c.CreateBackup(cmd.Context(), o.BackupOptions, time.Now())
	if err != nil {
		return err
	}

	result := "is created"
	if o.wait {
		if err := c.AwaitBackup(cmd.Context(), backup, progressOf(cmd, "RaftBackup "+backup.Name)); err != nil {
			return err
		}
		result = fmt.Sprintf("is complete: revision %d, %s in %s",
			backup.Status.Revision, progress.FormatBytes(backup.Status.SizeBytes), backup.Status.Location)
	}

	backup.ManagedFields = nil
	unproven := meta.FindStatusCondition(backup.Status.Conditions, api.ArchiveUnproven)
	err = o.format.Write(cmd.OutOrStdout(), backup, func(w io.Writer) {
		fmt.Fprintln(w, "RaftBackup", backup.Name, result)
		if backup.Status.Verified && backup.Status.ArchiveProof != "" && c.Archives() {
			fmt.Fprintln(w, "the archive is", backup.Status.ArchiveProof)
		}
		if unproven != nil {
			fmt.Fprintf(w, "problem: %s%s%s\n", unproven.Message, api.RunbookMarker, api.ArchiveUnproven)
		}
	})
	if err == nil && unproven != nil {
		return output.ExitPartial
	}
	return err
}
