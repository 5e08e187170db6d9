//go:build linux

package cluster

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"raftsman.dev/hack/devcluster/internal/layout"
)

// partition is the firewall table that separates nodes.
const partition = "devcluster_partition"

// partitionRules returns rules that drop all traffic between a node and others, including their Pods and open
// connections.
func partitionRules(c layout.Cluster, others []int) string {
	var ranges []string
	for _, n := range others {
		ranges = append(ranges, c.NodeIP(n).String(), c.NodePodRange(n).String())
	}
	drop := fmt.Sprintf("ip saddr { %[1]s } drop; ip daddr { %[1]s } drop", strings.Join(ranges, ", "))
	text := dropTable(partition) + fmt.Sprintf("table inet %s {\n", partition)
	for _, hook := range []string{"input", "forward", "output"} {
		text += fmt.Sprintf("\tchain %[1]s { type filter hook %[1]s priority -150; policy accept; %[2]s; }\n",
			hook, drop)
	}
	return text + "}\n"
}

// dropTable returns rules that remove a table. They also work if it does not exist.
func dropTable(name string) string {
	return fmt.Sprintf("table inet %[1]s {}\ndelete table inet %[1]s\n", name)
}

// Partition drops all traffic between a node and others, Pods included, until Heal. If the others include node 0, the
// node is also separated from the control plane. A second partition of the same node replaces the first.
func (c *Cluster) Partition(ctx context.Context, node int, others []int) error {
	for _, n := range append([]int{node}, others...) {
		if n < 0 || n >= c.State.Nodes {
			return fmt.Errorf("node %d does not exist: cluster %s has the nodes 0 to %d", n, c.Name, c.State.Nodes-1)
		}
	}

	if len(others) == 0 || slices.Contains(others, node) {
		return errors.New("a partition needs a node and at least one other node")
	}
	if err := c.firewallNode(ctx, node, partitionRules(c.Cluster, others)); err != nil {
		return err
	}

	fmt.Fprintf(c.Out, "%s is cut off from %v\n", layout.NodeName(node), others)
	return nil
}

// Heal removes all partitions.
func (c *Cluster) Heal(ctx context.Context) error {
	for n := range c.State.Nodes {
		if err := c.firewallNode(ctx, n, dropTable(partition)); err != nil {
			return err
		}
	}
	fmt.Fprintln(c.Out, "removed all partitions")
	return nil
}

// firewallNode applies nftables rules in the network namespace of a node.
func (c *Cluster) firewallNode(ctx context.Context, node int, rules string) error {
	enter, err := c.EnterNode(node)
	if err != nil {
		return err
	}
	return firewall(ctx, enter, layout.NodeName(node), rules)
}

// firewall applies nftables rules in the namespace that the command line enter leads to. place describes it in an
// error.
func firewall(ctx context.Context, enter []string, place, rules string) error {
	cmd := exec.CommandContext(ctx, enter[0], append(enter[1:], "nft", "-f", "-")...)
	cmd.Stdin = strings.NewReader(rules)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("apply firewall rules on %s: %w: %s", place, err, out)
	}
	return nil
}

// Signal sends a signal to a process of the cluster. After SIGSTOP it does not respond until SIGCONT, but its
// connections stay open.
func (c *Cluster) Signal(process string, sig syscall.Signal) error {
	if expected := c.expected(); !slices.Contains(expected, process) {
		return fmt.Errorf("no process %q; cluster %s has %s", process, c.Name, strings.Join(expected, ", "))
	}

	r, err := c.store.Get(process)
	if err != nil {
		return err
	}
	if err := r.Signal(sig); err != nil {
		return fmt.Errorf("send %s to %s (process %d): %w", unix.SignalName(sig), r.Name, r.PID, err)
	}

	fmt.Fprintf(c.Out, "sent %s to %s, process %d\n", unix.SignalName(sig), r.Name, r.PID)
	return nil
}
