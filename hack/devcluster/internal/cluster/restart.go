//go:build linux

package cluster

import (
	"context"
	"fmt"
	"slices"
	"syscall"

	"raftsman.dev/hack/devcluster/internal/process"
)

// commandOf returns the command of a process that can be stopped and started alone.
func (c *Cluster) commandOf(name string) ([]string, error) {
	switch {
	case name == "kube-apiserver":
		return c.apiServer(), nil
	case name == "etcd" && c.State.Store == StoreEtcd:
		return c.etcd(), nil
	}
	return nil, fmt.Errorf(
		"process %q cannot be stopped and started alone: name kube-apiserver, or etcd if that is the store", name)
}

// StopProcess kills etcd or the API server, and waits until its ports are free. It does not take the lock of all
// clusters, because the start of another cluster would delay it by many seconds.
func (c *Cluster) StopProcess(ctx context.Context, name string) error {
	if _, err := c.commandOf(name); err != nil {
		return err
	}
	if err := c.Signal(name, syscall.SIGKILL); err != nil {
		return err
	}

	c.State.ProcessesStopped = append(c.State.ProcessesStopped, name)
	if err := c.saveState(); err != nil {
		return err
	}

	r, err := c.store.Get(name)
	if err != nil {
		return err
	}
	if err := process.AwaitEnd(ctx, []process.Record{r}); err != nil {
		return err
	}

	return c.store.Forget(name)
}

// StartProcess undoes StopProcess. It does not wait until the process is ready.
func (c *Cluster) StartProcess(name string) error {
	if !slices.Contains(c.State.ProcessesStopped, name) {
		return fmt.Errorf("process %q is not stopped", name)
	}

	command, err := c.commandOf(name)
	if err != nil {
		return err
	}
	if err := c.control(command); err != nil {
		return err
	}

	c.State.ProcessesStopped = slices.DeleteFunc(c.State.ProcessesStopped,
		func(other string) bool { return other == name })
	return c.saveState()
}
