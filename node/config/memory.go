package config

import "raftsman.dev/node/config/memorylimit"

// MinMemory is the minimum memory, in bytes, with which a member works as intended. A member with less memory still
// starts, but uses the sizes for MinMemory and logs that.
const MinMemory = 96 << 20

// Sizes holds the memory limits of a member's components, in bytes unless stated otherwise.
type Sizes struct {
	// ClientBytes is the size of the request memory, which holds client connections, requests, responses, watchers and
	// queued watch events. See package admission. Stored data can reduce it; see ClientBytesBeside.
	ClientBytes int64
	// SendBufferBytes and ReceiveBufferBytes limit the kernel's buffers of all client connections (listen.Buffers).
	// They are not on the Go heap, and fit into the reserve that package memorylimit leaves for such memory.
	SendBufferBytes, ReceiveBufferBytes int64
	// MemTableBytes is the size of one of the store's memtables. Up to four exist while clients write faster than the
	// disk.
	MemTableBytes uint64
	// BlockCacheBytes is the maximum size of the store's block cache.
	BlockCacheBytes int64
	// RangeCacheBytes is the maximum size of the store's cache of frequently read keys and values.
	RangeCacheBytes int
	// WarmBytes is how much of the store is read into the page cache after startup. The kernel reclaims that memory
	// when the process needs it for clients.
	WarmBytes int64
	// CachedKeys is the maximum number of keys whose latest version the store caches. Each takes cachedKeyBytes.
	CachedKeys int
	// RecentBytes is the size of each of two buffers: the tail of the log for slow followers, and the most recent
	// events for watchers. Older entries and events are read from disk.
	RecentBytes int
	// PendingBytes limits the entries that this member is processing. It applies separately to each stage: proposed but
	// not answered, appended but not committed, and committed but not applied. At the limit, new writes wait. A single
	// entry may exceed it.
	PendingBytes int
	// InflightBytes limits the unacknowledged entries that are sent to each follower. It also limits the total size of
	// the large frames from all peers that this member is reading or has not handled yet.
	InflightBytes int
}

// ClientBytesBeside returns the size of the request memory while the stored data takes dataBytes of memory (see
// kv.Store.MemoryBytes). Data up to a sixteenth of ClientBytes fits into the memory that SizesFor leaves unassigned,
// and the rest is taken from the clients. However, they always keep MinClientBytes. For example, with 128 MiB:
//
//	leases    data      request memory
//	20,000    3 MiB     51 MiB
//	200,000   29 MiB    25 MiB
//	400,000   58 MiB    13 MiB
func (s Sizes) ClientBytesBeside(dataBytes int64) int64 {
	taken := max(dataBytes-s.ClientBytes/16, 0)
	return max(s.ClientBytes-taken, s.MinClientBytes())
}

// MinClientBytes returns the request memory that no amount of data takes away, so that an administrator can always
// remove that data. With MinMemory, it holds a write of the default maximum size, and the list of the most leases that
// the default limit allows.
func (s Sizes) MinClientBytes() int64 { return s.ClientBytes / 4 }

// cachedKeyBytes is the memory for one cached key; see Sizes.CachedKeys.
const cachedKeyBytes = 96

// unlimitedBlockCacheBytes is the block cache size for a process without a memory limit. The cache can be small because
// the kernel keeps the store's files in its page cache, and can give that memory to other processes when they need it.
// Both caches hold the same blocks, and reading a block from the page cache adds only about 12 µs to a get.
// With this size, random gets reach 0.9 of the rate that 64 MiB allows, and a smaller cache slows them further.
const unlimitedBlockCacheBytes = 8 << 20

// unlimitedRangeCacheBytes is the range cache size for a process without a memory limit. It holds about 160,000 values
// of 200 bytes, or 6,000 of 10 KB. Unlike the block cache, it grows only for keys that are read repeatedly, and shrinks
// when these reads end, so it costs an idle member nothing.
const unlimitedRangeCacheBytes = 64 << 20

// unlimitedMemTableBytes is the memtable size for a process without a memory limit, which has no memory set aside for
// it. Once Pebble has filled a few memtables, it keeps two of them permanently, however small the store is. They are on
// the Go heap, so the garbage collector allows the same amount of garbage on top. Each MiB of this size therefore costs
// an idle member 4 MiB.
//
// A process with a large memory limit gets larger memtables, because 4 MiB cost 15% more CPU time for Pod writes, and
// 8 MiB cost 8% more.
const unlimitedMemTableBytes = 4 << 20

// SizesWithin returns the sizes for a process with the given limit.
func SizesWithin(limit memorylimit.Limit) Sizes {
	s := SizesFor(limit.Memory)
	if !limit.Limited {
		s.BlockCacheBytes = min(s.BlockCacheBytes, unlimitedBlockCacheBytes)
		s.RangeCacheBytes = min(s.RangeCacheBytes, unlimitedRangeCacheBytes)
		s.MemTableBytes = min(s.MemTableBytes, unlimitedMemTableBytes)
	}
	return s
}

// programBytes is the memory that a member needs without any data or clients.
const programBytes = 24 << 20

// uncachedBytes is the memory of which the range cache gets no share. The smallest members have hardly any to spare.
const uncachedBytes = 72 << 20

// SizesFor derives the sizes from the memory that the process may use. Together, the buffers take about two thirds of
// that memory. The rest is left for garbage between two collections, and for the page cache. For example, the leader
// of three members divides 512 MiB as follows:
//
//	the program                         24 MiB
//	clients                            205 MiB
//	four memtables                      24 MiB
//	block cache                         24 MiB
//	range cache                         22 MiB
//	cached keys                         14 MiB
//	recent entries and events           12 MiB
//	three stages of pending entries     15 MiB
//	two followers and incoming frames   15 MiB
func SizesFor(memory int64) Sizes {
	memory = max(memory, MinMemory)
	// share returns 1/part of the memory that the program itself does not need, but at most maximum.
	share := func(part, maximum int64) int64 { return min((memory-programBytes)/part, maximum) }

	return Sizes{
		ClientBytes:        memory * 2 / 5,
		SendBufferBytes:    memory / 8,
		ReceiveBufferBytes: memory / 32,
		MemTableBytes:      uint64(share(80, 12<<20)),
		BlockCacheBytes:    (memory - programBytes) / 20,
		RangeCacheBytes:    int((memory - uncachedBytes) / 20),
		WarmBytes:          (memory - programBytes) * 2 / 3,
		CachedKeys:         int(share(36, 192<<20) / cachedKeyBytes),
		RecentBytes:        int(share(80, 8<<20)),
		PendingBytes:       int(share(96, 64<<20)),
		InflightBytes:      int(share(96, 16<<20)),
	}
}
