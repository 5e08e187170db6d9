//go:build linux

// Package cgroup creates, lists and removes control groups in all hierarchies of the machine, of version 1 and version
// 2. All processes of a development cluster are below one group, so that the remains of a cluster that ended uncleanly
// can be found.
//
// The module opencontainers/cgroups, which runc and the kubelet use as well, finds the hierarchies, creates groups and
// reads their processes. It manages the group of one container, so killing all processes of a tree of groups is done
// here.
package cgroup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/opencontainers/cgroups"
	v1 "github.com/opencontainers/cgroups/fs"
	v2 "github.com/opencontainers/cgroups/fs2"

	"raftsman.dev/hack/devcluster/internal/retry"
)

// poll is the interval between two attempts to kill processes or to remove groups.
const poll = 20 * time.Millisecond

// Tree maps each controller of version 1 to the root directory of its hierarchy. The hierarchy of version 2 has the key
// "".
type Tree map[string]string

// Find returns the hierarchies of this machine.
func Find() (Tree, error) {
	if cgroups.IsCgroup2UnifiedMode() {
		return Tree{"": v2.UnifiedMountpoint}, nil
	}
	root, err := v1.NewManager(&cgroups.Cgroup{Path: "/", Resources: &cgroups.Resources{}}, nil)
	if err != nil {
		return nil, fmt.Errorf("control groups are not mounted completely at /sys/fs/cgroup: %w", err)
	}
	return root.GetPaths(), nil
}

// dirs returns the directories of group by the keys of t.
func (t Tree) dirs(group string) map[string]string {
	dirs := map[string]string{}
	for key, root := range t {
		dirs[key] = filepath.Join(root, group)
	}
	return dirs
}

// Missing returns the controllers that Kubernetes needs and group lacks.
func (t Tree) Missing(group string) []string {
	version2, _ := cgroups.ReadFile(t.dirs(group)[""], "cgroup.controllers") // fails without a hierarchy of version 2
	return slices.DeleteFunc([]string{"cpu", "cpuset", "memory", "pids"}, func(controller string) bool {
		return t[controller] != "" || slices.Contains(strings.Fields(version2), controller)
	})
}

// ProcsFile returns the cgroup.procs file of group in one hierarchy, which is enough to find processes again. Write a
// PID to it to move the process into the group.
func (t Tree) ProcsFile(group string) string {
	dirs := t.dirs(group)
	if dir, ok := dirs["pids"]; ok {
		return filepath.Join(dir, cgroups.CgroupProcesses)
	}
	return filepath.Join(dirs[""], cgroups.CgroupProcesses)
}

// Create creates group and its parents in every hierarchy, ready for processes.
func (t Tree) Create(group string) error {
	dirs, config := t.dirs(group), &cgroups.Cgroup{Resources: &cgroups.Resources{}}
	if len(t) == 1 && t[""] != "" {
		if err := v2.CreateCgroupPath(dirs[""], config); err != nil {
			return fmt.Errorf("create control group: %w", err)
		}
		if missing := t.Missing(group); len(missing) > 0 {
			return fmt.Errorf("the controllers %v cannot be enabled for control group %s", missing, group)
		}
		return nil
	}

	m, err := v1.NewManager(config, dirs)
	if err != nil {
		return err
	}

	const noProcess = -1
	if err := m.Apply(noProcess); err != nil {
		return fmt.Errorf("create control group: %w", err)
	}
	return nil
}

// Pids returns the processes in group and in all groups below it, in every hierarchy. It returns none if the group does
// not exist.
func (t Tree) Pids(group string) ([]int, error) {
	var pids []int
	for _, dir := range t.dirs(group) {
		found, err := cgroups.GetAllPids(dir)
		if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ENODEV) {
			return nil, err
		}
		pids = append(pids, found...)
	}
	slices.Sort(pids)
	pids = slices.DeleteFunc(pids, func(pid int) bool { return pid == 0 }) // a process of another PID namespace
	return slices.Compact(pids), nil
}

// Kill kills every process in group except those in spare, and returns when all have ended. It thaws frozen processes
// first, because under version 1 they do not react to SIGKILL.
func (t Tree) Kill(ctx context.Context, group string, spare ...int) error {
	return retry.Until(ctx, poll, func() error {
		pids, err := t.Pids(group)
		if err != nil {
			return err
		}

		pids = slices.DeleteFunc(pids, func(pid int) bool { return slices.Contains(spare, pid) })
		if len(pids) == 0 {
			return nil
		}

		t.thaw(group)
		failed := fmt.Errorf("processes %v of control group %s have not ended", pids, group)
		for _, pid := range pids {
			if err := syscall.Kill(pid, syscall.SIGKILL); err != nil && !errors.Is(err, syscall.ESRCH) {
				failed = fmt.Errorf("kill process %d of control group %s: %w", pid, group, err)
			}
		}

		return failed
	})
}

// thaw resumes frozen processes of version 1. It ignores errors, because a machine need not have a freezer.
func (t Tree) thaw(group string) {
	_ = filepath.WalkDir(t.dirs(group)["freezer"], func(dir string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() {
			_ = cgroups.WriteFile(dir, "freezer.state", string(cgroups.Thawed))
		}
		return nil
	})
}

// Exists reports whether group exists in any hierarchy.
func (t Tree) Exists(group string) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(t.dirs(group))), cgroups.PathExists)
}

// Remove removes group and all groups below it in every hierarchy. They must not contain processes. The kernel releases
// a group shortly after its last process has ended, so Remove retries until ctx ends.
func (t Tree) Remove(ctx context.Context, group string) error {
	return retry.Until(ctx, poll, func() error {
		var failed error
		for _, dir := range t.dirs(group) {
			failed = errors.Join(failed, cgroups.RemovePath(dir))
		}
		return failed
	})
}

// RemoveIfEmpty removes group if it contains no other group and no process.
func (t Tree) RemoveIfEmpty(group string) {
	for _, dir := range t.dirs(group) {
		_ = syscall.Rmdir(dir)
	}
}
