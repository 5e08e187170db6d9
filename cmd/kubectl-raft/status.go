package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"
	"k8s.io/apimachinery/pkg/util/wait"

	"raftsman.dev/cmd/internal/kube"
	"raftsman.dev/cmd/internal/output"
	"raftsman.dev/cmd/internal/status"
)

const (
	// watchInterval is the interval between refreshes with --watch.
	watchInterval = 2 * time.Second
	// listConcurrency is the number of clusters that are inspected concurrently.
	listConcurrency = 16
)

// statusOptions holds the flags of `kubectl raft status`.
type statusOptions struct {
	allNamespaces bool
	watch         bool
	format        output.Format
}

func (p plugin) newStatusCommand() *cobra.Command {
	var o statusOptions
	cmd := &cobra.Command{
		Use:   "status [NAME]",
		Short: "Show the health, failure tolerance and members of a cluster",
		Long: `Show the health, failure tolerance, backups, certificates and members of a cluster. If you omit
NAME, the command prints one line per cluster.

The command queries the members with a timeout of 3 seconds (see --request-timeout). It works even
if the operator is down or quorum is lost. If you only have the view role, it shows the status of
the RaftCluster and its Pods.

` + status.ExitHelp,
		Example: `  kubectl raft status demo
  kubectl raft status demo -o json | jq .verdict
  kubectl raft status -A`,
		Args:              argsBetween(0, 1),
		ValidArgsFunction: p.completeCluster,
		RunE:              func(cmd *cobra.Command, args []string) error { return o.run(cmd, p, args) },
	}

	cmd.Flags().BoolVarP(&o.allNamespaces, "all-namespaces", "A", false, "list clusters in all namespaces")
	cmd.Flags().BoolVarP(&o.watch, "watch", "w", false, "refresh every 2 seconds until interrupted")
	o.format.Register(cmd)
	return cmd
}

func (o *statusOptions) run(cmd *cobra.Command, p plugin, args []string) error {
	if o.allNamespaces && len(args) > 0 {
		return errors.New("--all-namespaces lists all clusters: remove the name, or use -n")
	}
	client, err := p.client()
	if err != nil {
		return err
	}

	show := func(ctx context.Context) error {
		if len(args) == 0 {
			return o.list(ctx, cmd.OutOrStdout(), client)
		}
		return o.show(ctx, cmd.OutOrStdout(), client, args[0])
	}
	if !o.watch {
		return show(cmd.Context())
	}

	wait.UntilWithContext(cmd.Context(), func(ctx context.Context) {
		if o.format == output.Text {
			fmt.Fprintf(cmd.OutOrStdout(), "\n--- %s\n", time.Now().Format(time.TimeOnly))
		}

		err := show(ctx)
		if ctx.Err() == nil { // print the error, but keep watching
			output.Finish(cmd.ErrOrStderr(), "kubectl raft", err)
		}
	}, watchInterval)
	return nil
}

// show prints the full status of one cluster.
func (o *statusOptions) show(ctx context.Context, w io.Writer, client *kube.Client, name string) error {
	c, err := client.Get(ctx, name)
	if err != nil {
		return err
	}

	s := c.Inspect(ctx)
	if ctx.Err() != nil { // after an interrupt, the members would wrongly appear unresponsive
		return ctx.Err()
	}

	if err := o.format.Write(w, s, s.Write); err != nil {
		return err
	}
	return status.Exit(s)
}

// list prints one line for each cluster.
func (o *statusOptions) list(ctx context.Context, w io.Writer, client *kube.Client) error {
	clusters, err := client.List(ctx, o.allNamespaces)
	if err != nil {
		return err
	}

	all := make([]*status.Cluster, len(clusters))
	var inspections errgroup.Group
	inspections.SetLimit(listConcurrency)
	for i, c := range clusters {
		inspections.Go(func() error {
			all[i] = c.Inspect(ctx)
			return ctx.Err()
		})
	}
	if err := inspections.Wait(); err != nil {
		return err
	}

	err = o.format.Write(w, all, func(w io.Writer) {
		switch {
		case len(all) > 0:
			status.WriteList(w, all)
		case o.allNamespaces:
			fmt.Fprintln(w, "No namespace has a RaftCluster.")
		default:
			fmt.Fprintf(w, "Namespace %s has no RaftCluster. -A searches all namespaces.\n", client.Namespace)
		}
	})
	if err != nil {
		return err
	}
	return status.Exit(all...)
}

func (p plugin) newCheckCommand() *cobra.Command {
	var format output.Format
	cmd := &cobra.Command{
		Use:   "check [NAME]",
		Short: "Run all health checks and show the runbook for each problem",
		Long: `Check the quorum, members, disks, clocks, versions, placement, certificates, backups, archive and
operator. Unlike status, this command also lists checks that passed or whose result is unknown. The
runbooks are in docs/guides/runbooks.md.

` + status.ExitHelp,
		Args: argsBetween(0, 1),
	}
	format.Register(cmd)

	return p.onCluster(cmd, func(cmd *cobra.Command, c kube.Cluster, _ []string) error {
		s := c.Inspect(cmd.Context())
		if err := cmd.Context().Err(); err != nil {
			return err
		}

		if err := format.Write(cmd.OutOrStdout(), s.Checks, s.WriteChecks); err != nil {
			return err
		}
		return status.Exit(s)
	})
}
