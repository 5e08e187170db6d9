// Package memorylimit finds out how much memory this process may use. The operator needs that as well as a member, so
// this package imports nothing else of a member.
//
// The limit is the first of these that is set:
//
//  1. GOMEMLIMIT. Go's runtime already enforces it, and the sizes are derived from it.
//  2. The memory limit of the process's control group (v1 or v2), which Kubernetes sets from resources.limits.memory.
//     Go's memory limit becomes 82 % of it. The rest is for memory that Go does not count (the kernel's socket
//     buffers, the pages of the executable), and for garbage: Go exceeds its limit while it is short of CPU time.
//  3. The machine's memory. Other programs, and other members, run there as well, so the sizes are derived from a
//     quarter of it. Go's memory limit becomes 90 % of the whole.
package memorylimit

import (
	"errors"
	"fmt"
	"math"
	"runtime/debug"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

// Limit is the memory that the operating system grants this process.
type Limit struct {
	// Memory is the memory from which the sizes are derived, in bytes.
	Memory int64
	// GoLimit is Go's memory limit in bytes, see debug.SetMemoryLimit.
	GoLimit int64
	// Limited is set if Memory is a limit of this process, and not a share of the machine.
	Limited bool
	// Source says where Memory comes from.
	Source string
	// CgroupErr says why the control group's limit is unknown. For example, `ip netns exec` hides its files.
	CgroupErr error
}

// Measure reads the limits of the runtime, the control group and the machine. It changes nothing. A later change
// of the control group's limit takes effect at the next start. It fails if the machine's memory cannot be read.
func Measure() (Limit, error) { return measure(memlimit.FromCgroup) }

func measure(fromCgroup memlimit.Provider) (Limit, error) {
	goLimit := debug.SetMemoryLimit(-1)
	if goLimit < math.MaxInt64 {
		return Limit{Memory: goLimit, GoLimit: goLimit, Limited: true, Source: "GOMEMLIMIT"}, nil
	}

	machine, err := memlimit.FromSystem()
	if err != nil {
		return Limit{}, fmt.Errorf(
			"read how much memory the machine has: %w; set GOMEMLIMIT to skip this detection", err)
	}

	cgroup, err := fromCgroup()
	unlimited := errors.Is(err, memlimit.ErrNoLimit) ||
		errors.Is(err, memlimit.ErrNoCgroup) ||
		errors.Is(err, memlimit.ErrCgroupsNotSupported)

	limit := selectLimit(cgroup, machine)
	if !unlimited {
		limit.CgroupErr = err
	}
	return limit, nil
}

// Apply sets Go's memory limit.
func (l Limit) Apply() { debug.SetMemoryLimit(l.GoLimit) }

// selectLimit selects the limit from which the sizes are derived: the control group's, 0 for none, or the machine's
// memory.
func selectLimit(cgroup, machine uint64) Limit {
	if cgroup > 0 && cgroup < machine {
		return InControlGroup(int64(cgroup))
	}
	return Limit{
		Memory:  int64(machine / 4),
		GoLimit: int64(machine / 10 * 9),
		Source:  "a quarter of the machine",
	}
}

// InControlGroup returns the memory of a process whose control group has a limit of the given bytes.
func InControlGroup(limit int64) Limit {
	return Limit{Memory: limit, GoLimit: limit / 100 * 82, Limited: true, Source: "control group"}
}
