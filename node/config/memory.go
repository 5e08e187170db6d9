package config

import (
	"errors"
	"fmt"
	"math"
	"os"
	"runtime/debug"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

// MinMemory is the least memory with which a member works as intended, in bytes. With less it starts nevertheless, with
// the sizes for MinMemory, and logs this.
const MinMemory = 96 << 20

// ProcessMemory is the memory that the operating system grants this process.
type ProcessMemory struct {
	// Memory is the memory from which the sizes are derived, in bytes.
	Memory int64
	// GoLimit is Go's memory limit in bytes, see debug.SetMemoryLimit.
	GoLimit int64
	// Source says where Memory comes from.
	Source string
}

// MeasureMemory reads the limits of the runtime, the control group and the machine. It changes nothing. A later change
// of the control group's limit takes effect at the next start. It fails if a limit cannot be read.
func MeasureMemory() (ProcessMemory, error) {
	goLimit := debug.SetMemoryLimit(-1)
	if goLimit < math.MaxInt64 {
		return ProcessMemory{Memory: goLimit, GoLimit: goLimit, Source: "GOMEMLIMIT"}, nil
	}

	cgroup, err := memlimit.FromCgroup()
	unlimited := errors.Is(err, memlimit.ErrNoLimit) ||
		errors.Is(err, memlimit.ErrNoCgroup) ||
		errors.Is(err, memlimit.ErrCgroupsNotSupported)
	if err != nil && !unlimited {
		return ProcessMemory{}, fmt.Errorf(
			"read the memory limit of the control group: %w; set GOMEMLIMIT to go without it", err)
	}

	machine, err := memlimit.FromSystem()
	if err != nil {
		return ProcessMemory{}, fmt.Errorf(
			"read how much memory the machine has: %w; set GOMEMLIMIT to go without it", err)
	}

	return selectLimit(cgroup, machine), nil
}

// gcPercent is how much garbage may accumulate, in percent of the memory in use (Go's default is 100). Most of a
// member's memory is tables and buffers without pointers, which the garbage collector does not scan. More frequent
// collections therefore have no measurable cost, and save a quarter of the memory (hack/e2e/bench/findings.md).
const gcPercent = 35

// Apply sets Go's memory limit, and the GC percentage unless GOGC sets it.
func (p ProcessMemory) Apply() {
	debug.SetMemoryLimit(p.GoLimit)
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(gcPercent)
	}
}

// selectLimit selects the limit from which the sizes are derived: the control group's, 0 for none, or the machine's
// memory.
func selectLimit(cgroup, machine uint64) ProcessMemory {
	if cgroup > 0 && cgroup < machine {
		return ProcessMemory{Memory: int64(cgroup), GoLimit: int64(cgroup / 10 * 9), Source: "control group"}
	}
	return ProcessMemory{
		Memory:  int64(machine / 4),
		GoLimit: int64(machine / 10 * 9),
		Source:  "a quarter of the machine",
	}
}

// Sizes are the limits of a member's parts, in bytes unless stated otherwise.
type Sizes struct {
	// RequestBytes bounds the total memory of client requests that are being handled, and of encoded responses that are
	// not sent yet.
	RequestBytes int64
	// EventBytes bounds the events that are queued for watchers or being sent, before they are encoded.
	EventBytes int64
	// MemTableBytes is the size of one memtable of the store. Up to four exist while the disk is slower than the
	// clients.
	MemTableBytes uint64
	// BlockCacheBytes is the size of the store's block cache.
	BlockCacheBytes int64
	// CachedKeys is how many keys' newest versions the store caches, at about 96 bytes each.
	CachedKeys int
	// TailBytes is how much of the end of the log is kept in memory for slow followers; older entries are read from
	// disk.
	TailBytes int
	// RingBytes is how much of the newest events is kept in memory for watchers; older ones are read from the store.
	RingBytes int
	// PendingBytes bounds the entries that this member is processing, separately for each stage: proposed but not
	// answered, appended but not committed, committed but not applied. Beyond it clients get "too many requests". A
	// single entry may be larger.
	PendingBytes int
	// InflightBytes bounds the entries that are sent to one follower and not acknowledged yet. It also bounds the large
	// frames from all peers that this member is reading or has not handled yet.
	InflightBytes int
	// Connections is how many clients may be connected at the same time, at ConnectionBytes each.
	Connections int
}

// ConnectionBytes is the memory of an idle client connection: 44 KiB were measured with TLS and gRPC, 22 KiB without
// TLS.
const ConnectionBytes = 44 << 10

// bytes returns the memory of all parts at their limits, without connections: with entries in three stages and two
// followers, as in a cluster of three.
func (s *Sizes) bytes() int64 {
	return s.RequestBytes + s.EventBytes + 4*int64(s.MemTableBytes) + s.BlockCacheBytes + 96*int64(s.CachedKeys) +
		int64(s.TailBytes+s.RingBytes+3*s.PendingBytes+2*s.InflightBytes)
}

// SizesFor derives the sizes from the memory that the process may use.
func SizesFor(memory int64) Sizes {
	memory = max(memory, MinMemory)
	share := func(part, maximum int64) int64 { return min(memory/part, maximum) }

	s := Sizes{
		RequestBytes:    share(6, 1<<30),
		EventBytes:      share(24, 256<<20),
		MemTableBytes:   uint64(share(64, 12<<20)),
		BlockCacheBytes: share(16, 64<<20),
		CachedKeys:      int(share(32, 192<<20) / 96),
		TailBytes:       int(share(64, 4<<20)),
		RingBytes:       int(share(32, 8<<20)),
		PendingBytes:    int(share(18, 64<<20)),
		InflightBytes:   int(share(32, 16<<20)),
	}

	s.Connections = int((memory/10*7 - s.bytes()) / ConnectionBytes)
	return s
}
