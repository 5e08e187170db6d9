package main

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/backup/etcdclient"
)

// finalizeTimeout is longer than the time that a member waits for a proposal to be applied.
const finalizeTimeout = 30 * time.Second

// finalizeOptions holds the flags of `raftsman finalize-upgrade`.
type finalizeOptions struct {
	client clientFlags
}

// newFinalizeCommand returns `raftsman finalize-upgrade`.
func newFinalizeCommand() *cobra.Command {
	var o finalizeOptions
	cmd := &cobra.Command{
		Use:   "finalize-upgrade",
		Short: "Finalize an upgrade; you cannot roll back afterwards",
		Long: `Finalize an upgrade by raising the cluster version to the release that all members run.

After an upgrade to a new minor version, the members keep the behavior and data formats of the
previous version so that you can roll back. This command enables the new behavior and formats, and
cannot be undone. It has no effect unless all members are running the new release.

If authentication is enabled, the command requires the root role. For a cluster that the operator
manages, use kubectl raft finalize-upgrade instead.`,
		Args: noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error { return o.run(cmd) },
	}

	o.client.register(cmd, rootUser, defaultEndpoint)
	return cmd
}

func (o *finalizeOptions) run(cmd *cobra.Command) error {
	if err := o.client.resolve(cmd); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(cmd.Context(), finalizeTimeout)
	defer cancel()

	cfg, err := o.client.config()
	if err != nil {
		return err
	}
	members, err := cfg.Members(ctx)
	if err != nil {
		return err
	}

	// Any member that has answered will do. Members returns an error unless there is at least one.
	members = slices.DeleteFunc(members, func(m etcdclient.Member) bool { return m.Err != nil })
	endpoint := members[0].Endpoint
	client, err := cfg.Dial(endpoint)
	if err != nil {
		return err
	}
	defer client.Close()

	var response wrapperspb.BytesValue
	if err := client.ActiveConnection().Invoke(ctx, admin.FinalizeFullMethod, &emptypb.Empty{}, &response); err != nil {
		return fmt.Errorf("finalize the upgrade at %s: %s",
			endpoint, status.Convert(err).Message())
	}

	var done admin.Finalized
	if err := json.Unmarshal(response.GetValue(), &done); err != nil {
		return fmt.Errorf("read the response of %s: %w", endpoint, err)
	}

	if done.From == done.To {
		fmt.Fprintf(cmd.OutOrStdout(), "Nothing to finalize: the members and the cluster have version %s.\n", done.To)
		return nil
	}
	fmt.Fprintf(cmd.OutOrStdout(), "Raised the cluster version from %s to %s.\n", done.From, done.To)
	return nil
}
