//go:build linux

package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"sync"
	"time"

	"raftsman.dev/hack/devcluster/internal/layout"
	"raftsman.dev/hack/devcluster/internal/netns"
)

// Load imports an image archive on every running node.
func (c *Cluster) Load(ctx context.Context, file string) error {
	var imports sync.WaitGroup
	errs := make([]error, c.State.Nodes)
	for n := range c.State.Nodes {
		if slices.Contains(c.State.Stopped, n) {
			fmt.Fprintf(c.Out, "%s is stopped: load the image again after start-node\n", layout.NodeName(n))
			continue
		}
		imports.Go(func() { errs[n] = c.importImage(ctx, n, file) })
	}

	imports.Wait()
	if err := errors.Join(errs...); err != nil {
		return err
	}

	fmt.Fprintf(c.Out, "loaded %s on all running nodes\n", file)
	return nil
}

// importImage imports an archive into the containerd of one node, in the namespace that the kubelet uses. The archive
// goes through a pipe, because the file may not be visible on the node.
func (c *Cluster) importImage(ctx context.Context, node int, file string) error {
	in, err := os.Open(file)
	if err != nil {
		return err
	}
	defer in.Close()
	ctr, err := c.Cache.Path("ctr")
	if err != nil {
		return err
	}
	enter, err := c.EnterNode(node)
	if err != nil {
		return err
	}

	// With --local, ctr unpacks the archive itself. Before version 1.7 it always does, and lacks that flag.
	argv := append(enter, ctr, "--namespace", "k8s.io", "images", "import")
	help, err := exec.CommandContext(ctx, ctr, "images", "import", "--help").Output()
	if err != nil {
		return fmt.Errorf("run %s: %w", ctr, err)
	}
	if bytes.Contains(help, []byte("--local")) {
		argv = append(argv, "--local")
	}

	cmd := exec.CommandContext(ctx, argv[0], append(argv[1:], "-")...)
	cmd.Stdin = in
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("import %s on %s: %w: %s", file, layout.NodeName(node), err, out)
	}
	return nil
}

// checkOther returns an error for a node that does not exist, and for node 0, which runs the control plane.
func (c *Cluster) checkOther(node int) error {
	if node == 0 {
		return errors.New("node 0 runs the control plane and cannot be stopped: choose another node")
	}
	if node < 0 || node >= c.State.Nodes {
		return fmt.Errorf("node %d does not exist: cluster %s has the nodes 0 to %d", node, c.Name, c.State.Nodes-1)
	}
	return nil
}

// StopNode stops a node as a power failure does: its link goes down, and all its processes and containers are killed.
// Its disk stays.
func (c *Cluster) StopNode(ctx context.Context, node int) error {
	if err := c.checkOther(node); err != nil {
		return err
	}
	if slices.Contains(c.State.Stopped, node) {
		return fmt.Errorf("node %d is already stopped", node)
	}

	c.State.Stopped = append(c.State.Stopped, node)
	if err := c.saveState(); err != nil {
		return err
	}
	if err := c.setLink(node, false); err != nil {
		return err
	}
	if err := c.endNode(ctx, node); err != nil {
		return err
	}

	fmt.Fprintf(c.Out, "%s is stopped; Kubernetes will notice within a minute\n", layout.NodeName(node))
	return nil
}

// endNode kills all processes of a node except the holder, which keeps its namespaces open.
func (c *Cluster) endNode(ctx context.Context, node int) error {
	holder, err := c.store.Get(onNode("holder", node))
	if err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, clearTimeout)
	defer cancel()

	for _, group := range []string{c.PodsCgroup(node), c.SystemCgroup(node)} {
		if err := c.tree.Kill(ctx, group, holder.PID); err != nil {
			return err
		}
	}

	for _, name := range append(nodeProcesses(node), onNode(NetworkPolicies, node)) {
		if err := c.store.Forget(name); err != nil {
			return err
		}
	}

	return nil
}

func (c *Cluster) setLink(node int, up bool) error {
	first, err := c.store.Get(onNode("holder", 0))
	if err != nil {
		return err
	}
	return netns.SetPort(first.PID, node, up)
}

// StartNode starts a stopped node with its old disk and waits until it is ready.
func (c *Cluster) StartNode(ctx context.Context, node int) error {
	if err := c.checkOther(node); err != nil {
		return err
	}
	if !slices.Contains(c.State.Stopped, node) {
		return fmt.Errorf("node %d is not stopped", node)
	}

	began := time.Now()
	if err := c.setLink(node, true); err != nil {
		return err
	}
	if err := c.startContainerd(node); err != nil {
		return err
	}
	if err := c.awaitContainerd(ctx, node); err != nil {
		return err
	}

	if slices.Contains(c.State.Addons, NetworkPolicies) {
		if err := c.startAddon(ctx, NetworkPolicies, node); err != nil {
			return err
		}
	}
	if err := c.startNode(node); err != nil {
		return err
	}

	c.State.Stopped = slices.DeleteFunc(c.State.Stopped, func(n int) bool { return n == node })
	if err := c.saveState(); err != nil {
		return err
	}

	return c.run(ctx, c.waitFor(layout.NodeName(node)+" ready", func(ctx context.Context) (string, error) {
		return c.nodeReady(ctx, node, began)
	}))
}
