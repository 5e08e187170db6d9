package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"raftsman.dev/cmd/internal/kube"
	"raftsman.dev/cmd/internal/revert"
	"raftsman.dev/cmd/internal/status"
)

func (p plugin) newRevertCommand() *cobra.Command {
	var o revert.Options
	var from string
	cmd := &cobra.Command{
		Use:   "revert NAME",
		Short: revert.Summary,
		Long:  revert.Help + " It authenticates with the NAME-client Secret.",
		Example: `  kubectl raft revert demo --prefix /shop/
  kubectl raft revert demo --prefix /shop/ --to-time 10m
  kubectl raft revert demo --prefix /shop/ --to-revision 8811
  kubectl raft revert demo --prefix /shop/ --from demo-before --deleted-only`,
		Args: argsBetween(1, 1),
	}
	cmd.Flags().StringVar(&from, "from", "",
		"restored RaftCluster in the same namespace from which to read the earlier state")
	o.Register(cmd)

	return p.onCluster(cmd, func(cmd *cobra.Command, c kube.Cluster, _ []string) error {
		ctx := cmd.Context()
		conn, err := dialLeader(ctx, c)
		if err != nil {
			return err
		}
		defer conn.Close()

		target := revert.Cluster{
			Name: c.Namespace + "/" + c.Name,
			Conn: conn,
			Args: []string{"-n", c.Namespace, c.Name},
		}
		if !cmd.Flags().Changed("from") {
			return o.Run(cmd, target, nil)
		}

		restored, err := p.cluster(ctx, from)
		if err != nil {
			return fmt.Errorf("--from: %w", err)
		}
		source, err := dialLeader(ctx, restored)
		if err != nil {
			return fmt.Errorf("--from: %w", err)
		}
		defer source.Close()

		return o.Run(cmd, target, &revert.Cluster{Name: restored.Namespace + "/" + restored.Name, Conn: source})
	})
}

// dialLeader connects as the etcd user root to the leader, or to another member if the leader does not respond.
func dialLeader(ctx context.Context, c kube.Cluster) (*grpc.ClientConn, error) {
	member, err := c.ChooseMember(ctx, status.RoleLeader)
	if err != nil {
		return nil, err
	}
	return c.DialRoot(ctx, member)
}
