package config

import "raftsman.dev/node/config/memorylimit"

// MinMemory is the least memory with which a member works as intended, in bytes. With less it starts nevertheless, with
// the sizes for MinMemory, and logs this.
const MinMemory = 96 << 20

// Sizes are the limits of a member's parts, in bytes unless stated otherwise.
type Sizes struct {
	// ClientBytes bounds the memory of clients: connections, requests, responses, watchers and their queued events. See
	// package admission.
	ClientBytes int64
	// MemTableBytes is the size of one memtable of the store. Up to four exist while the disk is slower than the
	// clients.
	MemTableBytes uint64
	// BlockCacheBytes is the largest size of the store's cache of blocks.
	BlockCacheBytes int64
	// WarmBytes is how much of the store is read into the page cache after a start. The kernel takes that memory back
	// when clients need it.
	WarmBytes int64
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
// caches, and reading one from the page cache adds about 12 µs to a get.
const unlimitedBlockCacheBytes = 8 << 20

// unlimitedMemTableBytes is the size of a memtable without a memory limit, where no memory is set aside for the member.
// Once Pebble has filled a few memtables it keeps two for good, however small the store is. They are on Go's heap, so
// the garbage collector allows as much garbage again: each MiB here costs a quiet member four.
const unlimitedMemTableBytes = 4 << 20

// SizesWithin returns the sizes for a process with this limit.
func SizesWithin(limit memorylimit.Limit) Sizes {
	s := SizesFor(limit.Memory)
	if !limit.Limited {
		s.BlockCacheBytes = min(s.BlockCacheBytes, unlimitedBlockCacheBytes)
		s.MemTableBytes = min(s.MemTableBytes, unlimitedMemTableBytes)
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
		WarmBytes:       (memory - programBytes) * 2 / 3,
		CachedKeys:      int(share(36, 192<<20) / cachedKeyBytes),
		RecentBytes:     int(share(80, 8<<20)),
		PendingBytes:    int(share(96, 64<<20)),
		InflightBytes:   int(share(96, 16<<20)),
	}
}
