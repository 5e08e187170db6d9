//go:build linux

package cluster

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"raftsman.dev/hack/devcluster/internal/layout"
	"raftsman.dev/hack/devcluster/internal/machine"
	"raftsman.dev/hack/devcluster/internal/process"
)

// Add-ons are the parts of a platform that a cluster lacks until they are enabled. Each has the name of its program.
const (
	// NetworkPolicies enforces NetworkPolicies, with one process on each node.
	NetworkPolicies = "network-policies"
	// CertManager issues certificates from CA and self-signed issuers, with one process on the first node.
	CertManager = "cert-manager"
)

// Addons lists the names of all add-ons.
func Addons() []string { return []string{NetworkPolicies, CertManager} }

// addonNodes returns the running nodes that have a process of an add-on while it is enabled.
func (c *Cluster) addonNodes(addon string) (nodes []int) {
	for n := range c.State.Nodes {
		if (n == 0 || addon == NetworkPolicies) && !slices.Contains(c.State.Stopped, n) {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// Enable starts an add-on unless it is enabled, and waits until it is ready. Its program must be in the cache.
func (c *Cluster) Enable(ctx context.Context, addon string) error {
	if slices.Contains(c.State.Addons, addon) {
		return nil
	}

	prepare := c.installCertManagerCRDs
	if addon == NetworkPolicies {
		prepare = c.queueNewConnections
	}
	if err := prepare(ctx); err != nil {
		return fmt.Errorf("enable %s: %w", addon, err)
	}

	for _, n := range c.addonNodes(addon) {
		if err := c.startAddon(ctx, addon, n); err != nil {
			return err
		}
	}

	c.State.Addons = append(c.State.Addons, addon)
	fmt.Fprintf(c.Out, "%s is enabled\n", addon)
	return c.saveState()
}

// Disable stops an add-on if it is enabled. The CRDs of cert-manager stay.
func (c *Cluster) Disable(ctx context.Context, addon string) error {
	if !slices.Contains(c.State.Addons, addon) {
		return nil
	}

	c.State.Addons = slices.DeleteFunc(c.State.Addons, func(other string) bool { return other == addon })
	if err := c.saveState(); err != nil {
		return err
	}

	for _, n := range c.addonNodes(addon) {
		r, err := c.store.Get(onNode(addon, n))
		if err != nil {
			return err
		}
		// On SIGTERM the controller of network policies removes its firewall rules.
		if err := r.Signal(syscall.SIGTERM); err != nil {
			return err
		}
		if err := process.AwaitEnd(ctx, []process.Record{r}); err != nil {
			return err
		}
		if err := c.store.Forget(r.Name); err != nil {
			return err
		}
	}

	fmt.Fprintf(c.Out, "%s is disabled\n", addon)
	return nil
}

// startAddon starts the process of an add-on on one node, and waits until it is ready.
func (c *Cluster) startAddon(ctx context.Context, addon string, node int) error {
	program, err := c.Cache.Path(addon)
	if err != nil {
		return err
	}
	argv := []string{program, c.internalConfig("admin")}
	if addon == NetworkPolicies {
		argv = append(argv, layout.NodeName(node))
	}

	// The log of an earlier process has the line "ready" already.
	name := onNode(addon, node)
	if err := os.RemoveAll(c.store.Log(name)); err != nil {
		return err
	}
	if _, err := c.launch(node, name, argv); err != nil {
		return err
	}
	return c.awaitReadyLine(ctx, readyWait, name)
}

// queueNewConnections sends the first packet of each forwarded connection to the controller of network policies. The
// controller has rules of its own for that, but they need the queue of nftables, which some kernels lack. While no
// controller runs, the rule lets all packets pass, so it is never removed.
func (c *Cluster) queueNewConnections(ctx context.Context) error {
	const rule = "FORWARD -m conntrack --ctstate NEW -j NFQUEUE --queue-num 100 --queue-bypass"
	if err := machine.Provide(ctx, "iptables", c.Out); err != nil {
		return err
	}

	for n := range c.State.Nodes {
		enter, err := c.EnterNode(n)
		if err != nil {
			return err
		}
		argv := append(enter, "sh", "-c", fmt.Sprintf("iptables -C %[1]s || iptables -A %[1]s", rule))
		if out, err := exec.CommandContext(ctx, argv[0], argv[1:]...).CombinedOutput(); err != nil {
			return fmt.Errorf("add a firewall rule on %s (kernel module xt_NFQUEUE): %w: %s",
				layout.NodeName(n), err, out)
		}
	}
	return nil
}

// installCertManagerCRDs applies the CRDs from the sources of cert-manager.
func (c *Cluster) installCertManagerCRDs(ctx context.Context) error {
	sources, err := c.Cache.AddonSources(ctx, "github.com/cert-manager/cert-manager")
	if err != nil {
		return err
	}
	files, err := filepath.Glob(filepath.Join(sources, "deploy", "crds", "*.yaml"))
	if err != nil {
		return err
	}

	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			return err
		}

		group, plural, _ := strings.Cut(strings.TrimSuffix(filepath.Base(file), ".yaml"), "_")
		path := "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/" + plural + "." + group
		if err := c.api.Apply(ctx, path, string(text)); err != nil {
			return err
		}
	}
	return nil
}
