//go:build linux

package main

import (
	"context"
	"syscall"

	"github.com/spf13/cobra"

	"raftsman.dev/hack/devcluster/internal/cluster"
)

// stopCommands returns the commands that stop nodes, members and processes, and those that start them again.
func stopCommands(o *options) []*cobra.Command {
	return []*cobra.Command{
		{
			Use:   "stop-node N",
			Short: "Stop a node as a power failure does",
			Args:  cobra.ExactArgs(1),
			RunE:  o.onNumber("node", (*cluster.Cluster).StopNode),
		},
		{
			Use:   "start-node N",
			Short: "Start a stopped node with its old disk and wait until it is ready",
			Args:  cobra.ExactArgs(1),
			RunE:  o.onNumber("node", (*cluster.Cluster).StartNode),
		},
		{
			Use:   "stop-member N",
			Short: "Kill a member of a Raftsman store",
			Args:  cobra.ExactArgs(1),
			RunE:  o.onNumber("member", (*cluster.Cluster).StopMember),
		},
		{
			Use:   "start-member N",
			Short: "Start a stopped member with its old data and wait until it is ready",
			Args:  cobra.ExactArgs(1),
			RunE:  o.onNumber("member", (*cluster.Cluster).StartMember),
		},
		{
			Use:   "freeze PROCESS",
			Short: "Suspend a process of the cluster, such as kube-apiserver",
			Long: `Freeze suspends a process of the cluster itself (kube-apiserver, kube-controller-manager,
kubelet-node-1, …) with SIGSTOP until thaw. While kube-apiserver is suspended, only thaw, freeze, partition, heal and
down work.`,
			Args: cobra.ExactArgs(1),
			RunE: o.onRunning(func(_ context.Context, c *cluster.Cluster, args []string) error {
				return c.Signal(args[0], syscall.SIGSTOP)
			}),
		},
		{
			Use:   "thaw PROCESS",
			Short: "Undo freeze",
			Args:  cobra.ExactArgs(1),
			RunE: o.onRunning(func(_ context.Context, c *cluster.Cluster, args []string) error {
				return c.Signal(args[0], syscall.SIGCONT)
			}),
		},
	}
}

// processCommands returns the commands with which a test replaces the store of the API server.
func processCommands(o *options) []*cobra.Command {
	return []*cobra.Command{
		{
			Use:   "stop-process PROCESS",
			Short: "Kill etcd or kube-apiserver",
			Long: `Stop-process kills etcd or kube-apiserver. Its data stays, and a program that you start with exec
can take its ports.`,
			Args: cobra.ExactArgs(1),
			RunE: o.onRunning(func(ctx context.Context, c *cluster.Cluster, args []string) error {
				return c.StopProcess(ctx, args[0])
			}),
		},
		{
			Use:   "start-process PROCESS",
			Short: "Undo stop-process, without waiting until the process is ready",
			Args:  cobra.ExactArgs(1),
			RunE: o.onRunning(func(_ context.Context, c *cluster.Cluster, args []string) error {
				return c.StartProcess(args[0])
			}),
		},
	}
}

// networkCommands returns the commands that disconnect nodes and Pods, and those that connect them again.
func networkCommands(o *options) []*cobra.Command {
	return []*cobra.Command{
		{
			Use:   "partition NODE OTHER…",
			Short: "Drop all traffic between a node and other nodes, Pods included",
			Long: `Partition drops all traffic between a node and other nodes, including traffic of their Pods and of
open connections, until heal. To separate the node from the control plane too, name node 0 among the others. No
process is stopped.`,
			Args: cobra.MinimumNArgs(2),
			RunE: o.onRunning(func(ctx context.Context, c *cluster.Cluster, args []string) error {
				nodes, err := numbers("node", args)
				if err != nil {
					return err
				}
				return c.Partition(ctx, nodes[0], nodes[1:])
			}),
		},
		{
			Use:   "heal",
			Short: "Undo every partition",
			Args:  cobra.NoArgs,
			RunE:  o.onRunning(func(ctx context.Context, c *cluster.Cluster, _ []string) error { return c.Heal(ctx) }),
		},
		onPod(o, (*cluster.Cluster).Isolate, &cobra.Command{
			Use:   "isolate POD",
			Short: "Drop all traffic of a Pod",
			Long: `Isolate drops all traffic from and to a Pod, including the traffic of open connections. Its own node
still reaches it, so the kubelet's probes pass and kubectl exec and port-forward work. The isolation ends with rejoin
or with the Pod; it survives restarts of the containers.`,
		}),
		onPod(o, (*cluster.Cluster).Rejoin, &cobra.Command{Use: "rejoin POD", Short: "Undo isolate"}),
	}
}

// onPod completes a command whose argument is a Pod.
func onPod(
	o *options,
	do func(c *cluster.Cluster, ctx context.Context, namespace, pod string) error,
	cmd *cobra.Command,
) *cobra.Command {
	namespace := namespaceFlag(cmd)
	cmd.Args = cobra.ExactArgs(1)
	cmd.RunE = o.onRunning(func(ctx context.Context, c *cluster.Cluster, args []string) error {
		return do(c, ctx, *namespace, args[0])
	})
	return cmd
}

func namespaceFlag(cmd *cobra.Command) *string {
	return cmd.Flags().StringP("namespace", "n", "default", "the Pod's `namespace`")
}
