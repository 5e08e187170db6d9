package main

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"raftsman.dev/cmd/internal/kube"
	"raftsman.dev/cmd/internal/output"
)

// announce says what the operator will do, and how to follow it.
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
		Short: "Restart the members one at a time, the leader last",
		Long: `Make the operator restart the members one at a time, the leader last. The command sets the
annotation raftsman.dev/restartedAt, and does not wait.`,
		Args: takes(1, 1),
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
		Short: "Stop all changes and repairs by the operator",
		Long: `Stop all changes and repairs by the operator. The members keep serving, and the operator still
updates the status and renews certificates. The command sets spec.paused.`,
		Args: takes(1, 1),
	}

	return p.onCluster(cmd, func(cmd *cobra.Command, c kube.Cluster, _ []string) error {
		if err := c.SetPaused(cmd.Context(), true); err != nil {
			return err
		}
		fmt.Fprintf(cmd.OutOrStdout(), "The operator changes and repairs nothing until: kubectl raft resume -n %s %s\n",
			c.Namespace, c.Name)
		return nil
	})
}

func (p plugin) newResumeCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "resume NAME",
		Short: "Let the operator continue after a pause",
		Long:  "Let the operator continue after a pause. The command sets spec.paused to false.",
		Args:  takes(1, 1),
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
		Short: "Replace a member by a new one with an empty volume",
		Long: `Make the operator remove a member, delete its volume and its Pod, and add a new member of the same
name, possibly on another node. The operator waits until all other voters are healthy. The command
sets the annotation raftsman.dev/replace-member to the member's ID, and does not wait.`,
		Example: "  kubectl raft replace demo demo-1",
		Args:    takes(2, 2),
	}
	cmd.Flags().BoolVarP(&confirmed, "yes", "y", false, "do not ask for a confirmation")

	p.onCluster(cmd, func(cmd *cobra.Command, c kube.Cluster, args []string) error {
		m, err := c.Replaceable(args[0])
		if err != nil {
			return err
		}

		question := fmt.Sprintf("Replace %s (member %s) in namespace %s, and delete its volume?",
			m.Name, m.ID, c.Namespace)
		if !confirmed && !output.Confirm(cmd, question) {
			return errors.New("nothing was changed: answer yes, or set --yes")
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
		Short: "Finalize an upgrade now; it cannot be taken back afterwards",
		Long: `Make the operator raise the cluster version to the release that all members run, as soon as they are
healthy. Afterwards no earlier release can run the cluster. The command sets the annotation
raftsman.dev/finalize-upgrade to the new cluster version, and does not wait.`,
		Args: takes(1, 1),
	}
	cmd.Flags().BoolVarP(&confirmed, "yes", "y", false, "do not ask for a confirmation")

	return p.onCluster(cmd, func(cmd *cobra.Command, c kube.Cluster, _ []string) error {
		upgrade := c.Status.Upgrade
		if upgrade == nil {
			return fmt.Errorf("%s has no upgrade to finalize: all members must first be healthy with a release after "+
				"its cluster version %s", c.Name, c.Status.ClusterVersion)
		}
		if upgrade.Problem != "" {
			return fmt.Errorf("cannot finalize the upgrade of %s, because %s", c.Name, upgrade.Problem)
		}

		question := fmt.Sprintf("Finalize the upgrade of %s in namespace %s to %s, with no way back to %s?",
			c.Name, c.Namespace, upgrade.TargetVersion, c.Status.ClusterVersion)
		if !confirmed && !output.Confirm(cmd, question) {
			return errors.New("nothing was changed: answer yes, or set --yes")
		}

		if err := c.FinalizeUpgrade(cmd.Context(), upgrade.TargetVersion); err != nil {
			return err
		}
		announce(cmd, c, "finalizes the upgrade of "+c.Name)
		return nil
	})
}

// backupOptions are the flags of `kubectl raft backup`.
type backupOptions struct {
	kube.BackupOptions
	wait   bool
	format output.Format
}

func (p plugin) newBackupCommand() *cobra.Command {
	var o backupOptions
	cmd := &cobra.Command{
		Use:   "backup NAME",
		Short: "Take a backup now",
		Long: `Create a RaftBackup, and wait until it is complete. It has the settings of the cluster's
RaftBackupSchedule, or else of its spec.backup. No schedule deletes this backup.`,
		Example: `  kubectl raft backup demo
  kubectl raft backup demo --claim backups --name before-upgrade`,
		Args: takes(1, 1),
	}

	f := cmd.Flags()
	f.StringVar(&o.Name, "name", "", "name of the RaftBackup (default: NAME-TIME)")
	f.StringVar(&o.Schedule, "schedule", "", "RaftBackupSchedule whose settings are used, if there are several")
	f.StringVar(&o.Claim, "claim", "", "PersistentVolumeClaim to write to, instead of the cluster's target")
	f.BoolVar(&o.Verify, "verify", false, "restore the backup into temporary storage, and compare it")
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
			backup.Status.Revision, output.Bytes(backup.Status.SizeBytes), backup.Status.Location)
	}

	backup.ManagedFields = nil
	return o.format.Write(cmd.OutOrStdout(), backup, func(w io.Writer) {
		fmt.Fprintln(w, "RaftBackup", backup.Name, result)
	})
}
