// Package memorylimit detects how much memory this process may use. Both the operator and the members need it, so it
// imports no other package of the member.
//
// The limit comes from the first of these sources that is set:
//
//  1. GOMEMLIMIT. The Go runtime already enforces it, and the component sizes are derived from it.
//  2. The memory limit of the process's cgroup (v1 or v2), which Kubernetes sets from resources.limits.memory. Go's
//     memory limit is set to 82 % of it. The rest is for memory that Go does not count, such as kernel socket buffers
//     and the executable's pages, and for garbage, because Go exceeds its limit when it is short of CPU time.
//  3. The machine's memory. Other programs and other members may run on the same machine, so the sizes are derived from
//     a quarter of it. Go's memory limit is set to 90 % of the total.
package memorylimit

import (
	"errors"
	"fmt"
	"math"
	"runtime/debug"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

// Limit describes how much memory this process may use.
type Limit struct {
	// Memory is the number of bytes from which the component sizes are derived.
	Memory int64
	// GoLimit is Go's memory limit in bytes, see debug.SetMemoryLimit.
	GoLimit int64
	// Limited is true if Memory is a real limit on this process, and false if it is a share of the machine's memory.
	Limited bool
	// Source describes where Memory comes from.
	Source string
	// CgroupErr is the reason why the cgroup's limit could not be read. For example, `ip netns exec` hides the cgroup
	// files.
	CgroupErr error
}

// Measure detects the limit without applying it. A later change to the cgroup's limit takes effect only when the
// process restarts. Measure fails if the machine's memory size cannot be read.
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
//
// GOGC keeps its default. A value of 40 halves the memory during Pod writes, but costs 18% of their throughput.
func (l Limit) Apply() { debug.SetMemoryLimit(l.GoLimit) }

// Yield lowers Go's memory limit by bytes that the kernel needs beyond its reserve, so that garbage is collected
// sooner. Each call replaces the previous one. Half of the limit always remains, because the live heap cannot shrink.
func (l Limit) Yield(bytes int64) { debug.SetMemoryLimit(l.GoLimit - min(bytes, l.GoLimit/2)) }

// selectLimit chooses between the cgroup's limit, which is 0 if there is none, and the machine's memory.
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

// InControlGroup returns the Limit for a process whose cgroup is limited to the given number of bytes.
func InControlGroup(limit int64) Limit {
	return Limit{Memory: limit, GoLimit: limit / 100 * 82, Limited: true, Source: "control group"}
}
