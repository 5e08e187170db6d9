package main

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"raftsman.dev/hack/devcluster/internal/cluster"
	"raftsman.dev/hack/devcluster/internal/layout"
	"raftsman.dev/hack/devcluster/internal/machine"
	"raftsman.dev/hack/devcluster/internal/programs"
)

func newUp(o *options) *cobra.Command {
	plan := cluster.Plan{Nodes: 3, Store: cluster.StoreEtcd}
	cmd := &cobra.Command{
		Use:   "up",
		Short: "Start the cluster and wait until it can be used",
		Long: `Up checks the machine, builds the programs that are not in the cache, starts the cluster, and waits until
all nodes are ready, DNS names resolve and a Pod that is not root has written to a volume. As root on a machine with
apt-get, it first installs the Debian packages that are missing. The first build takes about ten minutes on two cores;
with a filled cache, up takes seconds.

If the cluster runs already, up changes nothing. After an unclean end, up removes what is left of the processes and
starts the cluster again, with the same store and API server flags unless others are given.

With --store raftsman, the API server keeps its objects in three members of Raftsman. They are built from the repository,
or taken from --raftsman. See the commands members, stop-member and start-member.`,
		Args: cobra.NoArgs,
	}
	f := cmd.Flags()
	f.StringVar(&plan.Store, "store", plan.Store, "store of the API server: etcd or raftsman")
	f.StringVar(&plan.Raftsman, "raftsman", "", "the Raftsman binary, a `file` (default: built from the repository)")
	f.StringArrayVar(&plan.APIServerFlags, "api-server-flag", nil, "an additional `flag` for the API server, such as --v=4; can be repeated")
	f.IntVar(&plan.Nodes, "nodes", plan.Nodes, fmt.Sprintf("number of `nodes`, 1 to %d; the first also runs the control plane", layout.MaxNodes))
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := errors.Join(plan.Check(), layout.CheckName(o.name)); err != nil {
			return err
		}
		if err := machine.Prepare(cmd.Context(), machine.Here(), os.Stderr); err != nil {
			return err
		}
		c, err := o.open()
		if err != nil {
			return err
		}
		if c.Running() && !f.Changed("nodes") {
			plan.Nodes = c.State.Nodes
		}
		if c.Exists() && !f.Changed("store") && c.State.Store != "" {
			plan.Store = c.State.Store
		}
		if c.Exists() && !f.Changed("api-server-flag") {
			plan.APIServerFlags = c.State.APIServerFlags
		}
		if err := c.Cache.Need(cmd.Context(), programs.Node()...); err != nil {
			return err
		}
		return c.Up(cmd.Context(), plan)
	}
	return cmd
}

// clusterCommands returns the commands that use or remove a cluster.
func clusterCommands(o *options) []*cobra.Command {
	return []*cobra.Command{
		{
			Use:   "down",
			Short: "Remove the cluster and all its data",
			Long: `Down ends all processes of the cluster, whatever state it is in, and removes its control groups and files. Its
namespaces and mounts disappear with its processes. Only the cache of built programs stays.`,
			Args: cobra.NoArgs,
			RunE: o.on(func(ctx context.Context, c *cluster.Cluster, _ []string) error { return c.Down(ctx) }),
		},
		{
			Use:   "status",
			Short: "Show the state of the cluster; exits with an error if it is not healthy",
			Args:  cobra.NoArgs,
			RunE: o.onRunning(func(ctx context.Context, c *cluster.Cluster, _ []string) error {
				c.Out = os.Stdout
				return c.Status(ctx)
			}),
		},
		{
			Use:   "members",
			Short: "List the members of a Raftsman store: role, process, client URL, log",
			Args:  cobra.NoArgs,
			RunE: o.onRunning(func(ctx context.Context, c *cluster.Cluster, _ []string) error {
				c.Out = os.Stdout
				return c.Members(ctx)
			}),
		},
		{
			Use:   "load IMAGE-TAR…",
			Short: "Load image archives (docker-archive or OCI) onto every node",
			Long: `Load imports image archives into the containerd of every node. Pods that use such an image need
imagePullPolicy Never or IfNotPresent.`,
			Args: cobra.MinimumNArgs(1),
			RunE: o.onRunning(func(ctx context.Context, c *cluster.Cluster, args []string) error {
				for _, file := range args {
					if err := c.Load(ctx, file); err != nil {
						return err
					}
				}
				return nil
			}),
		},
		{
			Use:   "kubeconfig",
			Short: "Print the path of the administrator's kubeconfig",
			Args:  cobra.NoArgs,
			RunE: o.onRunning(func(_ context.Context, c *cluster.Cluster, _ []string) error {
				fmt.Println(c.Kubeconfig())
				return nil
			}),
		},
		{
			Use:   "kubectl [ARGS…]",
			Short: "Run kubectl on the cluster",
			Long: `Kubectl runs kubectl, in the version of the cluster, with the cluster's kubeconfig. All arguments are passed to
kubectl; --name goes before the word kubectl.`,
			DisableFlagParsing: true,
			RunE: o.onRunning(func(ctx context.Context, c *cluster.Cluster, args []string) error {
				kubectl, err := c.Cache.Tool(ctx, "kubectl")
				if err != nil {
					return err
				}
				return replace(append([]string{kubectl}, args...), "KUBECONFIG="+c.Kubeconfig())
			}),
		},
	}
}

func newTool() *cobra.Command {
	return &cobra.Command{
		Use:   "tool NAME",
		Short: "Print the path of a program and build it if necessary",
		Long: `Tool prints the path of a program in the cache, and builds the program first if it is missing. If helm is on
PATH, that one is used.`,
		ValidArgs: programs.Tools(),
		Args:      cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			programCache, err := programs.Open(os.Stderr)
			if err != nil {
				return err
			}
			path, err := programCache.Tool(cmd.Context(), args[0])
			if err != nil {
				return err
			}
			fmt.Println(path)
			return nil
		},
	}
}
