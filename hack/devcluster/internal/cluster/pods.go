//go:build linux

package cluster

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"raftsman.dev/hack/devcluster/internal/layout"
)

// isolation is the firewall table that isolates a Pod.
const isolation = "devcluster_isolation"

// pod is the part of a Pod that this package uses.
type pod struct {
	Metadata struct{ Namespace, Name, UID string }
	Spec     struct{ NodeName string }
	Status   struct {
		ContainerStatuses []struct{ Name, ContainerID string }
	}
	node int
}

func (p pod) String() string { return "Pod " + p.Metadata.Namespace + "/" + p.Metadata.Name }

func (c *Cluster) pod(ctx context.Context, namespace, name string) (p pod, err error) {
	if err := c.api.Get(ctx, "/api/v1/namespaces/"+namespace+"/pods/"+name, &p); err != nil {
		return p, fmt.Errorf("read Pod %s/%s: %w", namespace, name, err)
	}
	if p.Spec.NodeName == "" {
		return p, fmt.Errorf("%s is not scheduled yet", p)
	}
	p.node, err = layout.NodeNumber(p.Spec.NodeName)
	return p, err
}

// ParseSignal parses a signal name, with or without SIG, or a number.
func ParseSignal(text string) (syscall.Signal, error) {
	name := strings.ToUpper(text)
	if !strings.HasPrefix(name, "SIG") {
		name = "SIG" + name
	}
	if s := unix.SignalNum(name); s != 0 {
		return s, nil
	}
	if n, err := strconv.Atoi(text); err == nil && n > 0 && unix.SignalName(syscall.Signal(n)) != "" {
		return syscall.Signal(n), nil
	}
	return 0, fmt.Errorf("unknown signal %q: use a name such as KILL, STOP or CONT", text)
}

// SignalPod sends a signal to the main process of a Pod's container, or of its first container if container is empty.
// The signal bypasses the kubelet, so it can simulate a crash or a pause.
func (c *Cluster) SignalPod(ctx context.Context, namespace, name, container string, sig syscall.Signal) error {
	p, err := c.pod(ctx, namespace, name)
	if err != nil {
		return err
	}

	pid, err := c.mainPID(p, container)
	if err != nil {
		return fmt.Errorf("%s: %w", p, err)
	}
	if err := syscall.Kill(pid, sig); err != nil {
		return fmt.Errorf("send %s to process %d of %s: %w", unix.SignalName(sig), pid, p, err)
	}

	fmt.Fprintf(c.Out, "sent %s to process %d of %s\n", unix.SignalName(sig), pid, p)
	return nil
}

// mainPID returns the PID of a container's main process. It reads the shim's PID file and checks that the process is
// still in the container's control group, because the PID may have been reused.
func (c *Cluster) mainPID(p pod, container string) (int, error) {
	var names []string
	for _, s := range p.Status.ContainerStatuses {
		names = append(names, s.Name)
		if container != "" && s.Name != container {
			continue
		}

		_, id, ok := strings.Cut(s.ContainerID, "://")
		if !ok {
			return 0, fmt.Errorf("container %s is not running", s.Name)
		}

		file := filepath.Join(c.NodeDir(p.node), "run/containerd/io.containerd.runtime.v2.task/k8s.io", id, "init.pid")
		data, err := os.ReadFile(file)
		if err != nil {
			return 0, fmt.Errorf("container %s is not running: %w", s.Name, err)
		}

		pid, err := strconv.Atoi(strings.TrimSpace(string(data)))
		if err != nil {
			return 0, fmt.Errorf("%s: %w", file, err)
		}
		if !inGroup(pid, id) {
			return 0, fmt.Errorf("container %s has ended", s.Name)
		}

		return pid, nil
	}
	return 0, fmt.Errorf("no container %q; the Pod has %s", container, strings.Join(names, ", "))
}

// inGroup reports whether a process is in a control group whose path contains name.
func inGroup(pid int, name string) bool {
	groups, err := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid))
	return err == nil && strings.Contains(string(groups), name)
}

// Isolate drops all traffic of a Pod except that with its node's gateway address, so that the kubelet's probes still
// pass. This includes open connections. The isolation ends with Rejoin or with the Pod; it survives restarts of the
// containers.
func (c *Cluster) Isolate(ctx context.Context, namespace, name string) error {
	p, err := c.pod(ctx, namespace, name)
	if err != nil {
		return err
	}

	rules := dropTable(isolation) + fmt.Sprintf(`table inet %[1]s {
	chain in {
		type filter hook input priority -300; policy drop;
		iifname "lo" accept
		ip saddr %[2]s accept
	}
	chain out {
		type filter hook output priority -300; policy drop;
		oifname "lo" accept
		ip daddr %[2]s accept
	}
}
`, isolation, c.Gateway(p.node))

	if err := c.firewallPod(ctx, p, rules); err != nil {
		return err
	}

	fmt.Fprintln(c.Out, p, "is isolated")
	return nil
}

// Rejoin ends the isolation of a Pod. It does nothing if the Pod is not isolated.
func (c *Cluster) Rejoin(ctx context.Context, namespace, name string) error {
	p, err := c.pod(ctx, namespace, name)
	if err != nil {
		return err
	}
	if err := c.firewallPod(ctx, p, dropTable(isolation)); err != nil {
		return err
	}
	fmt.Fprintln(c.Out, p, "is no longer isolated")
	return nil
}

// firewallPod applies nftables rules in the network namespace of a Pod. All processes of the Pod share it.
func (c *Cluster) firewallPod(ctx context.Context, p pod, rules string) error {
	pids, err := c.tree.Pids(c.PodsCgroup(p.node))
	if err != nil {
		return err
	}
	i := slices.IndexFunc(pids, func(pid int) bool { return inGroup(pid, "/pod"+p.Metadata.UID) })
	if i < 0 {
		return fmt.Errorf("%s has no running process", p)
	}
	return firewall(ctx, []string{c.self(), "enter", "--pid", strconv.Itoa(pids[i]), "--"}, p.String(), rules)
}
