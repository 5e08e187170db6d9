package main

import (
	"context"

	"github.com/spf13/cobra"

	"raftsman.dev/cmd/internal/status"
)

// completeCluster provides shell completion of RaftCluster names for the first argument. It offers nothing on an error.
func (p plugin) completeCluster(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
	client, err := p.client()
	if err != nil || len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}

	ctx, cancel := context.WithTimeout(cmd.Context(), status.Timeout)
	defer cancel()
	clusters, _ := client.List(ctx, false)

	var names []string
	for _, c := range clusters {
		names = append(names, c.Name)
	}
	return names, cobra.ShellCompDirectiveNoFileComp
}

// completeMember provides shell completion of member names, for the cluster given as the first argument.
func (p plugin) completeMember(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
	ctx, cancel := context.WithTimeout(cmd.Context(), status.Timeout)
	defer cancel()

	c, err := p.cluster(ctx, append(args, "")[0])
	if err != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}

	var names []string
	for _, m := range c.Status.Members {
		names = append(names, m.Name)
	}
	return names, cobra.ShellCompDirectiveNoFileComp
}
