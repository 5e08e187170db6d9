// Command devcluster runs a real Kubernetes on one Linux machine, for development and for end-to-end tests:
// several nodes, each with its own containerd, kubelet and kube-proxy, in its own network and mount namespaces. It
// needs root and Go, but no container engine and no image registry.
//
//	go run . up                     # download or build what is missing, start, wait until it is ready
//	export KUBECONFIG=$(go run . kubeconfig)
//	go run . image --dockerfile FILE --binary SOURCE=FILE --tag NAME --out image.tar
//	go run . load image.tar
//	go run . enable cert-manager    # or network-policies
//	go run . up --store raftsman    # the API server keeps its objects in three members of Raftsman
//	KUBERNETES=1.30 go run . up     # another version of Kubernetes
//	go run . down                   # remove everything except the cache of programs
//
// Package internal/cluster describes how the cluster is put together, and internal/layout where its files are.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"raftsman.dev/hack/devcluster/internal/programs"
)

// errUnsuitable has its own exit status, so that the quickstart can continue without Kubernetes.
var errUnsuitable = errors.New("this machine cannot run a development cluster")

const exitUnsuitable = 3

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	err := newRoot().ExecuteContext(ctx)
	stop()
	if err == nil {
		return
	}

	fmt.Fprintln(os.Stderr, "devcluster:", err)
	if errors.Is(err, errUnsuitable) {
		os.Exit(exitUnsuitable)
	}
	os.Exit(1)
}

// options are the flags that all commands share.
type options struct {
	name string
}

func newRoot() *cobra.Command {
	o := &options{}
	root := &cobra.Command{
		Use:   "devcluster",
		Short: "A real Kubernetes on one Linux machine",
		Long: `devcluster runs a real Kubernetes on one Linux machine: etcd (or three members of Raftsman: up --store
raftsman), API server, controller manager and scheduler; containerd, kubelet and kube-proxy on each node; CoreDNS for
the domain dev.raftsman; and a default StorageClass with volumes that Pods can write without being root. It needs root
and Go. On Debian it installs a few missing packages itself. The programs are downloaded or built once, into the user's
cache directory. The commands tool and image also work without root, and on macOS.

The environment variable ` + programs.VersionVariable + ` chooses the version:
` + programs.Choices() + `.
The default is the newest prebuilt version if micromamba is on PATH. An existing cluster keeps its version.

The cluster runs in its own namespaces and control groups. The machine reaches only the API server, on its loopback
address. Nothing in the cluster can reach other networks, so images are loaded from files. Clusters with different names
can run at the same time.`,
		SilenceUsage:     true,
		SilenceErrors:    true,
		TraverseChildren: true, // parses --name before kubectl, whose own flags are not parsed
	}

	root.PersistentFlags().StringVar(&o.name, "name", "raftsman", "`name` of the cluster")
	root.AddCommand(newTool(o), newImage())
	root.AddCommand(linuxCommands(o)...)
	return root
}
