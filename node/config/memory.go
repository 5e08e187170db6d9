package config

import (
	"errors"
	"fmt"
	"math"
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
	// Limited is set if Memory is a limit of this process, and not a share of the machine.
	Limited bool
	// Source says where Memory comes from.
	Source string
}

// MeasureMemory reads the limits of the runtime, the control group and the machine. It changes nothing. A later change
// of the control group's limit takes effect at the next start. It fails if a limit cannot be read.
func MeasureMemory() (ProcessMemory, error) {
	goLimit := debug.SetMemoryLimit(-1)
	if goLimit < math.MaxInt64 {
		return ProcessMemory{Memory: goLimit, GoLimit: goLimit, Limited: true, Source: "GOMEMLIMIT"}, nil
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

// Apply sets Go's memory limit.
func (p ProcessMemory) Apply() { debug.SetMemoryLimit(p.GoLimit) }

// selectLimit selects the limit from which the sizes are derived: the control group's, 0 for none, or the machine's
// memory.
func selectLimit(cgroup, machine uint64) ProcessMemory {
	if cgroup > 0 && cgroup < machine {
		return InControlGroup(int64(cgroup))
	}
	return ProcessMemory{
		Memory:  int64(machine / 4),
		GoLimit: int64(machine / 10 * 9),
		Source:  "a quarter of the machine",
	}
}

// InControlGroup returns the memory of a process whose control group has a limit of the given bytes.
func InControlGroup(limit int64) ProcessMemory {
	return ProcessMemory{Memory: limit, GoLimit: limit / 100 * 82, Limited: true, Source: "control group"}
}

// Sizes are the limits of a member's parts, in bytes unless stated otherwise.
type Sizes struct {
	// ClientBytes bounds the memory of clients: connections, requests, responses, watchers and their queued events. See
	// package admission.
	ClientBytes int64
	// MemTableBytes is the size of one memtable of the store. Up to four exist while the disk is slower than the
	// clients.
	MemTableBytes uint64
	// BlockCacheBytes is the size of the store's cache of blocks.
	BlockCacheBytes int64
	// CachedKeys is how many keys' newest versions the store caches at most, at cachedKeyBytes each.
	CachedKeys int
	// RecentBytes is how much of the end of the log is kept in memory for slow followers, and also how much of the
	// newest events for watchers. Older ones are read from disk.
	RecentBytes int
	// PendingBytes bounds the entries that this member is processing, separately for each stage: proposed but not
	// answered, appended but not committed, committed but not applied. Beyond it writes wait. A
	// single entry may be larger.
	PendingBytes int
	// InflightBytes bounds the entries that are sent to one follower and not acknowledged yet. It also bounds the large
	// frames from all peers that this member is reading or has not handled yet.
	InflightBytes int
}

// cachedKeyBytes is the memory of one of Sizes.CachedKeys.
const cachedKeyBytes = 96

// unlimitedBlockCacheBytes is the size of the block cache without a memory limit. The kernel then keeps the store's
// files in its page cache, and gives that memory to other processes when they need it. The blocks are the same in both
// caches.
const unlimitedBlockCacheBytes = 64 << 20

// Sizes returns the sizes for this process.
func (p ProcessMemory) Sizes() Sizes {
	s := SizesFor(p.Memory)
	if !p.Limited {
		s.BlockCacheBytes = min(s.BlockCacheBytes, unlimitedBlockCacheBytes)
	}
	return s
}

// programBytes is the memory of a member without data and clients.
const programBytes = 24 << 20

// SizesFor derives the sizes from the memory that the process may use.
func SizesFor(memory int64) Sizes {
	memory = max(memory, MinMemory)
	share := func(part, maximum int64) int64 { return min((memory-programBytes)/part, maximum) }

	return Sizes{
		ClientBytes:     memory * 2 / 5,
		MemTableBytes:   uint64(share(80, 12<<20)),
		BlockCacheBytes: (memory - programBytes) / 18,
		CachedKeys:      int(share(36, 192<<20) / cachedKeyBytes),
		RecentBytes:     int(share(80, 8<<20)),
		PendingBytes:    int(share(96, 64<<20)),
		InflightBytes:   int(share(96, 16<<20)),
	}
}
