package members

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"time"
)

// CPULimit is a control group that limits the CPU time of its processes. With version 2 of control groups a process is
// in only one group, so it cannot have a memory limit too.
type CPULimit struct {
	group *Cgroup
}

// NewCPULimit creates a control group whose processes together run for at most quota in each period.
func NewCPULimit(name string, quota, period time.Duration) (*CPULimit, error) {
	all, err := findCgroups("cpu", name)
	for _, group := range all {
		if failure := os.Mkdir(group.dir, 0o755); failure != nil {
			err = errors.Join(err, failure)
			continue
		}

		c := &CPULimit{group: group}
		failure := c.set(quota.Microseconds(), period.Microseconds())
		if failure == nil {
			return c, nil
		}
		err = errors.Join(err, failure, c.Remove())
	}
	return nil, fmt.Errorf("create a control group with a CPU limit: %w", err)
}

func (c *CPULimit) set(quotaMicros, periodMicros int64) error {
	if c.isV2() {
		return c.write("cpu.max", fmt.Sprint(quotaMicros, periodMicros))
	}
	return errors.Join(c.write("cpu.cfs_period_us", periodMicros), c.write("cpu.cfs_quota_us", quotaMicros))
}

// Add moves a process into the group.
func (c *CPULimit) Add(pid int) error { return c.write("cgroup.procs", pid) }

// Lift ends the limit.
func (c *CPULimit) Lift() error {
	if c.isV2() {
		return c.write("cpu.max", "max")
	}
	return c.write("cpu.cfs_quota_us", -1)
}

// Throttled reports whether the kernel has counted a period in which the processes used up their quota.
func (c *CPULimit) Throttled() bool {
	text, err := os.ReadFile(filepath.Join(c.group.dir, "cpu.stat"))
	return err == nil && regexp.MustCompile(`(?m)^nr_throttled [1-9]`).Match(text)
}

// Remove removes the group. Its processes must have been killed.
func (c *CPULimit) Remove() error { return c.group.Remove() }

func (c *CPULimit) isV2() bool {
	_, err := os.Stat(filepath.Join(c.group.dir, "cpu.max"))
	return err == nil
}

func (c *CPULimit) write(file string, value any) error {
	return os.WriteFile(filepath.Join(c.group.dir, file), fmt.Append(nil, value), 0o600)
}
