package mvcc

import (
	"bytes"
	"fmt"
	"hash/maphash"
	"math/rand/v2"
	"testing"

	"raftsman.dev/hack/seeds"
)

// The metadata cache maps a key to its newest version, so that a put needs no database read. Each shard of the cache
// has a table of slots, and stores the keys' bytes in a ring buffer with cacheKeyBytes for each slot.

// A cache hit always returns the key's newest version, even if keys have equal hashes, evict each other or are too
// long. The cache never exceeds its size limit.
func TestCacheIsExactAndBounded(t *testing.T) {
	for _, seed := range seeds.Of(t, 20) {
		rng := rand.New(rand.NewPCG(seed, 9))
		c := newMetaCache(1 << rng.IntN(8))
		limit := c.shards[0].maxSlots
		ring := cacheKeyBytes * limit
		newest := map[string]Meta{}
		hits := 0

		for step := range 20_000 {
			key := bytes.Repeat([]byte{byte(rng.IntN(200))}, rng.IntN(40))
			// Occasionally use a key that may not even fit in the ring.
			if rng.IntN(50) == 0 {
				key = bytes.Repeat([]byte{byte(rng.IntN(3))}, rng.IntN(2*ring))
			}

			hash := uint64(len(key)) * 0x9e3779b97f4a7c15 >> 60 // few hashes with many keys each
			if len(key) > 0 {
				hash += uint64(key[0])
			}

			if rng.IntN(2) == 0 {
				p := Meta{Version: int64(rng.IntN(3)), ModRevision: Revision(step)}
				c.put(key, hash, p)
				newest[string(key)] = p
			} else if got, ok := c.get(key, hash); ok {
				hits++
				if want, known := newest[string(key)]; !known || got != want {
					t.Fatalf("seed %d, step %d: get(%d-byte key) = %+v, want %+v", seed, step, len(key), got, want)
				}
			}
		}

		if hits == 0 {
			t.Fatalf("seed %d: the cache had no hits, want some", seed)
		}
		s := &c.shards[0]
		if s.size() > limit {
			t.Fatalf("seed %d: %d slots, want at most %d", seed, s.size(), limit)
		}
		if want := cacheKeyBytes * s.size(); len(s.ring) != want {
			t.Fatalf("seed %d: ring size = %d, want %d", seed, len(s.ring), want)
		}
	}
}

// A cache with few keys is small, and a cache that is three quarters full has evicted few keys.
func TestCacheCapacity(t *testing.T) {
	const slots = 1 << 14
	c := newMetaCache(slots)
	seed := maphash.MakeSeed()
	key := func(i int) ([]byte, uint64) {
		k := fmt.Appendf(nil, "/registry/leases/node-%05d", i)
		return k, maphash.Bytes(seed, k)
	}

	size := func() (n int) {
		for i := range c.shards {
			n += c.shards[i].size()
		}
		return n
	}

	for i := range slots * 3 / 4 {
		k, hash := key(i)
		c.put(k, hash, Meta{Version: int64(i + 1)})
		if i == slots/64 && size() > slots/2 {
			t.Fatalf("for %d keys there are %d slots, want at most %d", i, size(), slots/2)
		}
	}

	if size() != slots {
		t.Fatalf("the cache has grown to %d slots, want %d", size(), slots)
	}

	missing := 0
	for i := range slots * 3 / 4 {
		k, hash := key(i)
		if p, ok := c.get(k, hash); !ok || p.Version != int64(i+1) {
			missing++
		}
	}

	if missing > slots*3/4/8 { // a key is evicted if all its candidate slots are taken before the shard grows
		t.Fatalf("%d of %d keys are missing, want at most an eighth", missing, slots*3/4)
	}
}

// A cache that is filled to 95% of its limit has evicted few keys while growing. Each evicted key costs a put a
// database read.
func TestCacheKeepsKeysThatFit(t *testing.T) {
	const slots, keys = 1 << 18, 250_000
	c := newMetaCache(slots)
	hashes := rand.New(rand.NewPCG(1, 2))
	for i := range keys {
		c.put(numbered(i), hashes.Uint64(), Meta{Version: 1})
	}

	// Restart the generator with the same seed, so that each key gets the same hash as above.
	hashes, lost := rand.New(rand.NewPCG(1, 2)), 0
	for i := range keys {
		if _, ok := c.get(numbered(i), hashes.Uint64()); !ok {
			lost++
		}
	}

	t.Logf("lost %d of %d keys", lost, keys)
	if lost > keys/25 {
		t.Errorf("the cache has lost %d keys, want at most %d (4%%)", lost, keys/25)
	}
}
