package main

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"raftsman.dev/cmd/internal/kube"
	"raftsman.dev/cmd/internal/output"
)

func (p plugin) newTakeOverCommand() *cobra.Command {
	var at kube.BackupLocation
	var confirmed bool
	cmd := &cobra.Command{
		Use:   "take-over NAME",
		Short: "Make the cluster the owner of its backup location",
		Long: `Make the cluster the owner of its backup location, even if the current owner hibernates or runs.
Only the owner prunes the location, and a restore prefers its data. The command shows the current
owner before it asks for confirmation. A new cluster that is waiting for the location then restores.

` + inTemporaryPod,
		Args: argsBetween(0, 1),
	}
	registerLocation(cmd, &at)
	cmd.Flags().BoolVarP(&confirmed, "yes", "y", false, "skip the confirmation prompt")

	return p.onCluster(cmd, func(cmd *cobra.Command, c kube.Cluster, _ []string) error {
		if c.Status.ClusterID == "" {
			return fmt.Errorf("%s has no cluster ID yet: run kubectl raft status -n %s %[1]s", c.Name, c.Namespace)
		}

		ctx, out := cmd.Context(), cmd.OutOrStdout()
		progress := progressOf(cmd, c.Name)
		if !confirmed {
			if err := c.ShowOwner(ctx, at, out, progress); err != nil {
				return err
			}
			question := fmt.Sprintf("Make %s in namespace %s, which is cluster %s, the owner?",
				c.Name, c.Namespace, c.Status.ClusterID)
			if !output.Confirm(cmd, question) {
				return errors.New("nothing was changed: canceled at the confirmation prompt (--yes skips the prompt)")
			}
		}
		return c.TakeOver(ctx, at, out, progress)
	})
}
