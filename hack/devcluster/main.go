// Command devcluster runs a real Kubernetes on one Linux machine, for development and for end-to-end tests:
// several nodes, each with its own containerd, kubelet and kube-proxy, in its own network and mount namespaces. It needs
// root and Go, but no container engine and no image registry.
//
//	go run . up                     # build what is missing, start, wait until the cluster is ready
//	export KUBECONFIG=$(go run . kubeconfig)
//	go run . image --dockerfile ../../Dockerfile --binary ../../bin/raftsman --tag NAME --out image.tar
//	go run . load image.tar
//	go run . up --store raftsman    # the API server keeps its objects in three members of Raftsman
//	go run . down                   # remove everything except the cache of built programs
//
// Package internal/cluster describes how the cluster is put together, and internal/layout where its files are.
package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"syscall"

	"github.com/spf13/cobra"

	"raftsman.dev/hack/devcluster/internal/cluster"
	"raftsman.dev/hack/devcluster/internal/programs"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	root := newRoot()
	if err := root.ExecuteContext(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "devcluster:", err)
		os.Exit(1)
	}
}

// options are the flags that all commands share.
type options struct {
	name string
}

// open returns the cluster that --name selects.
func (o *options) open() (*cluster.Cluster, error) {
	programCache, err := programs.Open(os.Stderr)
	if err != nil {
		return nil, err
	}
	return cluster.Open(o.name, programCache, os.Stderr)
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

func newRoot() *cobra.Command {
	o := &options{}
	root := &cobra.Command{
		Use:   "devcluster",
		Short: "A real Kubernetes on one Linux machine",
		Long: `devcluster runs a real Kubernetes ` + programs.KubernetesVersion + ` on one Linux machine: etcd (or
three members of Raftsman: up --store raftsman), API server, controller manager and scheduler; containerd, kubelet
and kube-proxy on each node; CoreDNS for the domain dev.raftsman; and a default StorageClass with volumes that Pods
can write without being root. It needs root and Go. On Debian it installs a few missing packages itself. The programs
are built once, into the user's cache directory.

The cluster runs in its own namespaces and control groups. The machine reaches only the API server, on its loopback
address. Nothing in the cluster can reach other networks, so images are loaded from files. Clusters with different names
can run at the same time.`,
		SilenceUsage:     true,
		SilenceErrors:    true,
		TraverseChildren: true, // parses --name before kubectl, whose own flags are not parsed
	}
	root.PersistentFlags().StringVar(&o.name, "name", "raftsman", "`name` of the cluster")
	root.AddCommand(newUp(o), newTool(), newImage(), newExec(o), newSignal(o), newHold(), newEnter(), newForward())
	root.AddCommand(clusterCommands(o)...)
	root.AddCommand(stopCommands(o)...)
	root.AddCommand(processCommands(o)...)
	root.AddCommand(networkCommands(o)...)
	return root
}

// replace replaces this process with another program, which then handles the terminal, signals and the exit code.
func replace(argv []string, env ...string) error {
	path, err := exec.LookPath(argv[0])
	if err != nil {
		return err
	}
	return fmt.Errorf("run %s: %w", path, syscall.Exec(path, argv, append(os.Environ(), env...)))
}
