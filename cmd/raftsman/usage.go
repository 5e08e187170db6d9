package main

import (
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"raftsman.dev/cmd/internal/process"
	"raftsman.dev/cmd/internal/usage"
	"raftsman.dev/node/backup/etcdclient"
)

// usageOptions holds the flags of `raftsman usage`.
type usageOptions struct {
	client clientFlags
	usage  usage.Options
}

// newUsageCommand returns `raftsman usage`.
func newUsageCommand() *cobra.Command {
	var o usageOptions
	cmd := &cobra.Command{
		Use:   "usage",
		Short: "Show storage usage by key prefix",
		Long:  usage.Help,
		Args:  noArguments,
		RunE:  func(cmd *cobra.Command, _ []string) error { return o.run(cmd) },
	}

	o.client.register(cmd, rootUser, localEndpoints()...)
	o.usage.Register(cmd)
	return cmd
}

func (o *usageOptions) run(cmd *cobra.Command) error {
	if err := o.client.resolve(cmd); err != nil {
		return err
	}

	ctx, stop := process.UntilSignal(cmd.Context())
	defer stop()

	cfg, err := o.client.config()
	if err != nil {
		return err
	}
	members, err := cfg.Members(ctx)
	if err != nil {
		return err
	}

	// Choose a member that responds, preferably a follower, to keep the scan off the leader.
	members = slices.DeleteFunc(members, func(m etcdclient.Member) bool { return m.Err != nil })
	follower := slices.IndexFunc(members, func(m etcdclient.Member) bool { return !m.Leads() })
	member := members[max(follower, 0)]
	endpoint := member.Endpoint
	if member.Status.GetLeader() == 0 {
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: %s has no leader, so it may lack the newest writes\n", endpoint)
	}

	client, err := cfg.Dial(endpoint)
	if err != nil {
		return err
	}
	defer client.Close()

	return o.usage.Run(ctx, cmd, client.ActiveConnection(), endpoint)
}
