package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	api "raftsman.dev/api/v1beta1"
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
		Long: revert.Help + `

If the state is compacted and the cluster has an archive, the command restores that state into the
temporary cluster NAME-revert, and deletes it once the plan is made. The command authenticates with
the NAME-client Secret.`,
		Example: `  kubectl raft revert demo --prefix /shop/
  kubectl raft revert demo --prefix /shop/ --to-time 10m
  kubectl raft revert demo --prefix /shop/ --to-revision 8811
  kubectl raft revert demo --prefix /shop/ --from demo-before --deleted-only
  kubectl raft revert demo --kubernetes-namespace shop --to-time 1h`,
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
		if c.Archives() {
			target.Restore = func(_ context.Context, at revert.Point) (revert.Copy, error) {
				return p.restoreTemporarily(cmd, c, at)
			}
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

// restoreTemporarily restores a state from c's archive into a temporary clone, and connects to it.
func (p plugin) restoreTemporarily(cmd *cobra.Command, c kube.Cluster, at revert.Point) (revert.Copy, error) {
	ctx := cmd.Context()
	options := api.RestoreOptions{Revision: at.Revision}
	if !at.Time.IsZero() {
		options.Time = at.Time.UTC().Format(time.RFC3339)
	}
	source, err := c.Source(ctx, options)
	if err != nil {
		return revert.Copy{}, err
	}

	clone, remove, err := createTemporaryClone(cmd, c, temporaryName(c, "revert"), source)
	if err != nil {
		return revert.Copy{}, errors.Join(err, remove())
	}

	// Use a new client, because c's client may still have a port-forward to the Pod of an earlier clone with this name.
	if clone, err = p.cluster(ctx, clone.Name); err != nil {
		return revert.Copy{}, errors.Join(err, remove())
	}
	conn, err := dialLeader(ctx, clone)
	if err != nil {
		return revert.Copy{}, errors.Join(err, remove())
	}

	// The later states that were not restored are no surprise here, but a warning may concern the restored keys.
	restored := *clone.Status.Restore
	restored.Unused = nil
	describeCaveats(cmd.ErrOrStderr(), &restored)

	return revert.Copy{
		Cluster:  revert.Cluster{Name: clone.Namespace + "/" + clone.Name, Conn: conn},
		Revision: restored.Revision,
		Remove:   func() error { return errors.Join(conn.Close(), remove()) },
	}, nil
}

// dialLeader connects as the etcd user root to the leader, or to another member if the leader does not respond.
func dialLeader(ctx context.Context, c kube.Cluster) (*grpc.ClientConn, error) {
	member, err := c.ChooseMember(ctx, status.RoleLeader)
	if err != nil {
		return nil, err
	}
	return c.DialRoot(ctx, member)
}
