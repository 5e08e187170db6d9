//go:build linux

package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"syscall"

	"github.com/spf13/cobra"

	"raftsman.dev/hack/devcluster/internal/cluster"
	"raftsman.dev/hack/devcluster/internal/layout"
	"raftsman.dev/hack/devcluster/internal/machine"
	"raftsman.dev/hack/devcluster/internal/programs"
)

// linuxCommands returns all commands that work on a cluster.
func linuxCommands(o *options) []*cobra.Command {
	return slices.Concat(
		[]*cobra.Command{newCheck(o), newUp(o), newExec(o), newSignal(o), newHold(), newEnter(), newForward()},
		clusterCommands(o),
		addonCommands(o),
		stopCommands(o),
		processCommands(o),
		networkCommands(o),
	)
}

// open returns the cluster that --name selects.
func (o *options) open() (*cluster.Cluster, error) {
	programCache, err := programs.Open(os.Stderr)
	if err != nil {
		return nil, err
	}
	return cluster.Open(o.name, programCache, os.Stderr)
}

// kubernetesOfCluster returns the version of the cluster that --name selects, or "" if it does not exist.
func (o *options) kubernetesOfCluster() (string, error) {
	c, err := o.open()
	if err != nil {
		return "", err
	}
	return c.State.Kubernetes, nil
}

// openForStart checks the machine and installs missing packages. It returns the cluster that --name selects, with the
// programs of the requested version of Kubernetes.
func (o *options) openForStart(ctx context.Context) (*cluster.Cluster, error) {
	if err := layout.CheckName(o.name); err != nil {
		return nil, err
	}
	if err := machine.Prepare(ctx, machine.Here(), os.Stderr); err != nil {
		return nil, fmt.Errorf("%w: %w", errUnsuitable, err)
	}

	c, err := o.open()
	if err != nil {
		return nil, err
	}
	return c, c.ChooseKubernetes(os.Getenv(programs.VersionVariable))
}

// runE is the function of a command.
type runE = func(cmd *cobra.Command, args []string) error

// on returns the function of a command that works on a cluster, whether or not it runs.
func (o *options) on(do func(ctx context.Context, c *cluster.Cluster, args []string) error) runE {
	return func(cmd *cobra.Command, args []string) error {
		c, err := o.open()
		if err != nil {
			return err
		}
		return do(cmd.Context(), c, args)
	}
}

// onRunning returns the function of a command that needs a running cluster.
func (o *options) onRunning(do func(ctx context.Context, c *cluster.Cluster, args []string) error) runE {
	return o.on(func(ctx context.Context, c *cluster.Cluster, args []string) error {
		if err := c.MustRun(); err != nil {
			return err
		}
		return do(ctx, c, args)
	})
}

// onNumber returns the function of a command that stops or starts the node or the member whose number is its argument.
func (o *options) onNumber(what string, do func(*cluster.Cluster, context.Context, int) error) runE {
	return o.on(func(ctx context.Context, c *cluster.Cluster, args []string) error {
		n, err := numbers(what, args)
		if err != nil {
			return err
		}
		return c.Change(func() error { return do(c, ctx, n[0]) })
	})
}

// numbers parses the numbers of nodes or members.
func numbers(what string, args []string) ([]int, error) {
	var all []int
	for _, a := range args {
		n, err := strconv.Atoi(a)
		if err != nil {
			return nil, fmt.Errorf("invalid %s %q: give its number", what, a)
		}
		all = append(all, n)
	}
	return all, nil
}

func newCheck(o *options) *cobra.Command {
	return &cobra.Command{
		Use:   "check",
		Short: "Check that this machine can run a cluster, and show what up would download and build",
		Long: `Check does the first step of up: it checks the machine and installs the Debian packages that are
missing. Then it lists the programs of a node that are not in the cache. It exits with status 3 if this machine cannot
run a cluster.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := o.openForStart(cmd.Context())
			if err != nil {
				return err
			}
			return c.Cache.Announce(programs.Node()...)
		},
	}
}

func newUp(o *options) *cobra.Command {
	plan := cluster.Plan{Nodes: 3, Store: cluster.StoreEtcd}
	cmd := &cobra.Command{
		Use:   "up",
		Short: "Start the cluster and wait until it can be used",
		Long: `Up checks the machine, downloads or builds the programs that are not in the cache, starts the cluster,
and waits until all nodes are ready, DNS names resolve and a Pod that is not root has written to a volume. As root on
a machine with apt-get, it first installs the Debian packages that are missing. With a filled cache, up takes
seconds.

If the cluster runs already, up changes nothing. After an unclean end, up removes what is left of the processes and
starts the cluster again, with the same version, store and API server flags unless others are given.

With --store raftsman, the API server keeps its objects in three members of Raftsman. They are built from the
repository, or taken from --raftsman. See the commands members, stop-member and start-member.`,
		Args: cobra.NoArgs,
	}

	f := cmd.Flags()
	f.StringVar(&plan.Store, "store", plan.Store, "store of the API server: etcd or raftsman")
	f.StringVar(&plan.Raftsman, "raftsman", "", "the Raftsman binary, a `file` (default: built from the repository)")
	f.StringArrayVar(&plan.APIServerFlags, "api-server-flag", nil,
		"an additional `flag` for the API server, such as --v=4; can be repeated")
	f.IntVar(&plan.Nodes, "nodes", plan.Nodes,
		fmt.Sprintf("number of `nodes`, 1 to %d; the first also runs the control plane", layout.MaxNodes))

	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := plan.Check(); err != nil {
			return err
		}
		c, err := o.openForStart(cmd.Context())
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

		if err := c.Cache.Need(cmd.Context(), plan.Programs()...); err != nil {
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
			Long: `Down ends all processes of the cluster, whatever state it is in, and removes its control groups
and files. Its namespaces and mounts disappear with its processes. Only the cache of programs stays.`,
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
			Long: `Kubectl runs kubectl, in the version of the cluster, with the cluster's kubeconfig. All arguments
are passed to kubectl; --name goes before the word kubectl.`,
			DisableFlagParsing: true,
			RunE: o.onRunning(func(ctx context.Context, c *cluster.Cluster, args []string) error {
				kubectl, err := c.Cache.Provide(ctx, "kubectl")
				if err != nil {
					return err
				}
				return replace(append(kubectl, args...), "KUBECONFIG="+c.Kubeconfig())
			}),
		},
	}
}

// addonCommands returns the commands that start and stop add-ons.
func addonCommands(o *options) []*cobra.Command {
	oneAddon := cobra.MatchAll(cobra.ExactArgs(1), cobra.OnlyValidArgs)
	return []*cobra.Command{
		{
			Use:   "enable ADD-ON",
			Short: "Start network-policies or cert-manager",
			Long: `Enable starts an add-on in the running cluster. The first use builds it, which takes a few minutes.

  network-policies  enforces NetworkPolicies for new connections, with sigs.k8s.io/kube-network-policies
  cert-manager      installs the CRDs of cert-manager, and runs its controllers for CA and self-signed issuers`,
			ValidArgs: cluster.Addons(),
			Args:      oneAddon,
			RunE: o.onRunning(func(ctx context.Context, c *cluster.Cluster, args []string) error {
				if err := c.Cache.Need(ctx, args[0]); err != nil {
					return err
				}
				return c.Change(func() error { return c.Enable(ctx, args[0]) })
			}),
		},
		{
			Use:       "disable ADD-ON",
			Short:     "Undo enable",
			ValidArgs: cluster.Addons(),
			Args:      oneAddon,
			RunE: o.onRunning(func(ctx context.Context, c *cluster.Cluster, args []string) error {
				return c.Change(func() error { return c.Disable(ctx, args[0]) })
			}),
		},
	}
}

// replace replaces this process with another program, which then handles the terminal, signals and the exit code.
func replace(argv []string, env ...string) error {
	path, err := exec.LookPath(argv[0])
	if err != nil {
		return err
	}
	return fmt.Errorf("run %s: %w", path, syscall.Exec(path, argv, append(os.Environ(), env...)))
}
