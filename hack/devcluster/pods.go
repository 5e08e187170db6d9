//go:build linux

package main

import (
	"context"
	"os"

	"github.com/spf13/cobra"

	"raftsman.dev/hack/devcluster/internal/cluster"
	"raftsman.dev/hack/devcluster/internal/forward"
	"raftsman.dev/hack/devcluster/internal/netns"
)

func newSignal(o *options) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "signal POD SIGNAL",
		Short: "Send a signal to the main process of a Pod's container",
		Long: `Signal sends a signal (KILL, STOP, CONT, …) directly to the main process of a container, without the
kubelet.`,
		Args: cobra.ExactArgs(2),
	}

	namespace := namespaceFlag(cmd)
	container := cmd.Flags().StringP("container", "c", "", "the `container` (default: the first)")

	cmd.RunE = o.onRunning(func(ctx context.Context, c *cluster.Cluster, args []string) error {
		sig, err := cluster.ParseSignal(args[1])
		if err != nil {
			return err
		}
		return c.SignalPod(ctx, *namespace, args[0], *container, sig)
	})

	return cmd
}

func newExec(o *options) *cobra.Command {
	var node int
	cmd := &cobra.Command{
		Use:   "exec [--node N] -- COMMAND [ARGS…]",
		Short: "Run a command of this machine in the namespaces of a node",
		Long: `Exec runs a command of this machine in the namespaces of a node, where Pod and Service addresses are
reachable and the DNS names of the cluster resolve. The command sees the files of the machine, except for /run,
/var/lib and /var/log, which belong to the node.`,
		Args: cobra.MinimumNArgs(1),
		RunE: o.onRunning(func(_ context.Context, c *cluster.Cluster, args []string) error {
			enter, err := c.EnterNode(node)
			if err != nil {
				return err
			}
			return replace(append(enter, args...))
		}),
	}

	cmd.Flags().IntVar(&node, "node", 0, "the node's `number`")
	return cmd
}

// newHold, newEnter and newForward make the hidden commands that this program starts as processes of the cluster.
func newHold() *cobra.Command {
	var n netns.Node
	var procs string

	cmd := &cobra.Command{
		Use:    "hold",
		Short:  "Keep the namespaces of a node open (started by up)",
		Hidden: true,
		Args:   cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			if err := netns.Join(procs); err != nil {
				return err
			}
			return netns.Hold(n)
		},
	}

	cmd.Flags().StringArrayVar(&n.Keep, "keep", nil, "a directory that stays visible")
	cmd.Flags().StringVar(&n.Dir, "dir", "", "the node's directory")
	cmd.Flags().StringVar(&n.DNS, "dns", "", "the address of the DNS service")
	cmd.Flags().StringVar(&n.Domain, "domain", "", "the DNS domain")
	cmd.Flags().StringVar(&procs, "cgroup", "", "the cgroup.procs file to join")
	return cmd
}

func newEnter() *cobra.Command {
	var e netns.Entry
	cmd := &cobra.Command{
		Use:    "enter --pid PID -- COMMAND [ARGS…]",
		Short:  "Run a command in the namespaces of a process",
		Hidden: true,
		Args:   cobra.MinimumNArgs(1),
		RunE:   func(_ *cobra.Command, args []string) error { return netns.Enter(e, args) },
	}

	cmd.Flags().IntVar(&e.PID, "pid", 0, "a process inside")
	cmd.Flags().BoolVar(&e.Mount, "mount", false, "enter the mount namespace too")
	cmd.Flags().StringVar(&e.Procs, "cgroup", "", "the cgroup.procs file to join")
	return cmd
}

func newForward() *cobra.Command {
	return &cobra.Command{
		Use:    "forward TARGET",
		Short:  "Forward connections from the socket at descriptor 3 to an address",
		Hidden: true,
		Args:   cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			const listenerFD = 3
			return forward.Serve(cmd.Context(), os.NewFile(listenerFD, "listener"), args[0])
		},
	}
}
