//go:build linux

package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"

	"github.com/moby/sys/mount"

	"raftsman.dev/hack/devcluster/internal/layout"
	"raftsman.dev/hack/devcluster/internal/process"
	"raftsman.dev/hack/devcluster/internal/retry"
)

// Down stops the cluster and removes it completely. Only the cache of programs stays.
func (c *Cluster) Down(ctx context.Context) error {
	unlock, err := c.lock()
	if err != nil {
		return err
	}
	defer unlock()

	if !c.Exists() {
		c.removeParents()
		fmt.Fprintf(c.Out, "cluster %s does not exist; nothing to do\n", c.Name)
		return nil
	}
	if err := c.clear(ctx); err != nil {
		return err
	}

	c.removeParents()
	fmt.Fprintf(c.Out, "cluster %s is removed\n", c.Name)
	return nil
}

// clear removes everything of the cluster, whatever state it is in. Processes come first, because they keep namespaces
// and mounts alive, then mounts and control groups, then files.
func (c *Cluster) clear(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, clearTimeout)
	defer cancel()

	if err := c.endProcesses(ctx); err != nil {
		return err
	}

	// devcluster mounts nothing there in the machine's own mount namespace, but a user may have.
	if err := mount.RecursiveUnmount(c.Dir()); err != nil {
		return err
	}
	if err := c.tree.Remove(ctx, c.Cgroup()); err != nil {
		return err
	}

	// The mounts of a namespace disappear shortly after its last process has ended and keep files busy until then.
	if err := retry.Until(ctx, poll, func() error { return os.RemoveAll(c.Dir()) }); err != nil {
		return fmt.Errorf("remove %s: %w", c.Dir(), err)
	}

	c.State = State{}
	return nil
}

// endProcesses kills all recorded processes and all processes in the cluster's control group, and waits until they have
// ended.
func (c *Cluster) endProcesses(ctx context.Context) error {
	records, err := c.store.All()
	if err != nil {
		return err
	}

	members, err := c.tree.Pids(c.Cgroup())
	if err != nil {
		return err
	}

	for _, pid := range members {
		if r, err := process.Look(fmt.Sprintf("process %d of %s", pid, c.Cgroup()), pid); err == nil {
			records = append(records, r)
		}
	}

	for _, r := range records {
		err := r.Signal(syscall.SIGKILL)
		if err != nil && !errors.Is(err, os.ErrProcessDone) && !errors.Is(err, syscall.ESRCH) {
			return fmt.Errorf("kill %s (process %d): %w", r.Name, r.PID, err)
		}
	}

	if err := c.tree.Kill(ctx, c.Cgroup()); err != nil {
		return err
	}
	return process.AwaitEnd(ctx, records)
}

// removeParents removes the directory and the control group that all clusters share, if this was the last cluster.
func (c *Cluster) removeParents() {
	c.tree.RemoveIfEmpty(layout.CgroupParent())
	_ = os.Remove(c.Base) // fails if another cluster has a directory there
}
