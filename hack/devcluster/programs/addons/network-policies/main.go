// Command network-policies enforces NetworkPolicies on one node, with the controller of kube-network-policies. Its
// arguments are a kubeconfig and the name of the node. It prints "ready" once its caches are filled.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"

	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd"
	"sigs.k8s.io/kube-network-policies/pkg/networkpolicy"
)

// queue is the netfilter queue from which the controller reads the first packet of each connection.
const queue = 100

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: network-policies KUBECONFIG NODE")
	}

	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	err := run(ctx, os.Args[1], os.Args[2])
	stop()
	if err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, kubeconfig, node string) error {
	config, err := clientcmd.BuildConfigFromFlags("", kubeconfig)
	if err != nil {
		return err
	}
	api, err := kubernetes.NewForConfig(config)
	if err != nil {
		return err
	}

	factory := informers.NewSharedInformerFactory(api, 0)
	policies := factory.Networking().V1().NetworkPolicies()
	core := factory.Core().V1()

	// The four omitted arguments are for admin network policies. NRI stays enabled although containerd offers none:
	// the controller then uses the addresses in the Pods' status, whereas it panics with NRIdisabled.
	controller, err := networkpolicy.NewController(api, policies, core.Namespaces(), core.Pods(), nil, nil, nil, nil,
		networkpolicy.Config{NodeName: node, QueueID: queue})
	if err != nil {
		return err
	}

	factory.Start(ctx.Done())
	factory.WaitForCacheSync(ctx.Done())
	fmt.Println("ready")
	return controller.Run(ctx)
}
