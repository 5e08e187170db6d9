//go:build linux

package cluster

// The functions of this file return nil once a part of the cluster is ready. With an error, they return the log file
// that contains the reason.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"raftsman.dev/hack/devcluster/internal/layout"
)

type condition struct {
	Type              string
	Status            string
	Message           string
	LastHeartbeatTime time.Time
}

// nodeList is the part of a NodeList that the checks use.
type nodeList struct {
	Items []struct {
		Metadata struct{ Name string }
		Status   struct{ Conditions []condition }
	}
}

// accountsReady returns an error until Pods can be created, and then creates the Pod of the storage check.
func (c *Cluster) accountsReady(ctx context.Context) (string, error) {
	for _, ns := range []string{"kube-system", "default"} {
		if err := c.api.Get(ctx, "/api/v1/namespaces/"+ns+"/serviceaccounts/default", nil); err != nil {
			return c.store.Log("kube-controller-manager"), err
		}
	}
	return c.store.Log("kube-apiserver"), c.apply(ctx, storageCheck())
}

// nodesReady returns an error for the first node that is not ready, except for nodes that were stopped on purpose.
func (c *Cluster) nodesReady(ctx context.Context) (string, error) {
	for n := range c.State.Nodes {
		if slices.Contains(c.State.Stopped, n) {
			continue
		}
		if log, err := c.nodeReady(ctx, n, time.Time{}); err != nil {
			return log, fmt.Errorf("%s is not ready: %w", layout.NodeName(n), err)
		}
	}
	return "", nil
}

// nodeReady returns an error unless a node is ready and has reported since the given time.
func (c *Cluster) nodeReady(ctx context.Context, node int, since time.Time) (string, error) {
	var nodes nodeList
	if err := c.api.Get(ctx, "/api/v1/nodes", &nodes); err != nil {
		return c.store.Log("kube-apiserver"), err
	}
	return c.store.Log(onNode("kubelet", node)), nodes.ready(layout.NodeName(node), since)
}

// ready returns an error unless a node is ready and has reported since the given time.
func (l nodeList) ready(name string, since time.Time) error {
	for _, item := range l.Items {
		if item.Metadata.Name != name {
			continue
		}
		for _, k := range item.Status.Conditions {
			switch {
			case k.Type != "Ready":
			case k.LastHeartbeatTime.Before(since.Truncate(time.Second)): // the API has a resolution of one second
				return errors.New("its kubelet has not reported yet")
			case k.Status != "True":
				return errors.New(k.Message)
			default:
				return nil
			}
		}
	}
	return errors.New("its kubelet has not registered it yet")
}

func (c *Cluster) dnsReady(ctx context.Context) (string, error) {
	var d struct {
		Status struct {
			ReadyReplicas int
			Conditions    []condition
		}
	}

	if err := c.api.Get(ctx, "/apis/apps/v1/namespaces/kube-system/deployments/coredns", &d); err != nil {
		return c.store.Log("kube-apiserver"), err
	}
	if d.Status.ReadyReplicas > 0 {
		return "", nil
	}

	// The kubelet's log contains the reason why a Pod does not start.
	return c.store.Log(onNode("kubelet", 0)), fmt.Errorf("no CoreDNS Pod is ready: %v", d.Status.Conditions)
}

// storageReady returns an error until the Pod of the storage check has succeeded, and then removes that check.
func (c *Cluster) storageReady(ctx context.Context) (string, error) {
	var p struct {
		Spec   struct{ NodeName string }
		Status struct {
			Phase      string
			Conditions []condition
		}
	}

	if err := c.api.Get(ctx, checkPod, &p); err != nil {
		return c.store.Log("kube-apiserver"), err
	}
	if p.Status.Phase == "Succeeded" {
		return c.store.Log("kube-apiserver"), errors.Join(c.api.Delete(ctx, checkPod), c.api.Delete(ctx, checkClaim))
	}

	log := c.store.Log("provisioner")
	if n, err := layout.NodeNumber(p.Spec.NodeName); err == nil {
		log = c.store.Log(onNode("kubelet", n))
	}

	return log, fmt.Errorf("the Pod kube-system/devcluster-storage-check is %s: %v",
		p.Status.Phase, p.Status.Conditions)
}
