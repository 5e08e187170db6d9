package main

import (
	"github.com/spf13/cobra"

	"raftsman.dev/cmd/internal/kube"
	"raftsman.dev/cmd/internal/role"
)

func (p plugin) newPromoteCommand() *cobra.Command {
	var options role.Promotion
	cmd := &cobra.Command{
		Use:   "promote NAME",
		Short: "Make a standby serve clients",
		Long: `Make a standby serve clients in place of the cluster that it follows.

` + role.PromotionHelp + `

The command sets spec.standby to false, and the raftsman.dev/confirm-promotion annotation. Change
your stored manifest too, because applying it with standby: true closes the cluster again.`,
		Args: argsBetween(1, 1),
	}
	options.Register(cmd)

	return p.onCluster(cmd, func(cmd *cobra.Command, c kube.Cluster, _ []string) error {
		r, err := c.Role(cmd.Context())
		if err != nil {
			return err
		}
		options.Confirmation = r.NewConfirmation()
		return options.Run(cmd.Context(), cmd, r)
	})
}
