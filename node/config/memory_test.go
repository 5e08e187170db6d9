package config

import (
	"testing"

	"raftsman.dev/node/config/memorylimit"
)

// TestSizesFitTogether checks that the program stays within Go's memory limit even if all components are at their
// limits.
func TestSizesFitTogether(t *testing.T) {
	for memory := int64(MinMemory); memory <= 256<<30; memory += memory / 16 {
		s := SizesFor(memory)
		store := 4*int64(s.MemTableBytes) + s.BlockCacheBytes + int64(s.CachedKeys)*cachedKeyBytes
		// PendingBytes applies to each of three stages, and InflightBytes to each of two followers.
		log := int64(3*s.PendingBytes + 2*s.InflightBytes)
		total := programBytes + s.ClientBytes + store + log + 2*int64(s.RecentBytes)

		if limit := memorylimit.InControlGroup(memory).GoLimit; total > limit {
			t.Errorf("with %d MiB all parts together may take %d MiB, Go's limit is %d",
				memory>>20, total>>20, limit>>20)
		}
	}
}

// TestSizesGrowWithMemory checks that the request memory and the block cache have no upper limit, and that the sizes
// are constant below MinMemory.
func TestSizesGrowWithMemory(t *testing.T) {
	if SizesFor(0) != SizesFor(MinMemory) {
		t.Error("with less than MinMemory the sizes differ from those for MinMemory")
	}

	for memory := int64(MinMemory); memory <= 64<<30; memory *= 2 {
		s, twice := SizesFor(memory), SizesFor(2*memory)
		if twice.ClientBytes < 2*s.ClientBytes || twice.BlockCacheBytes < 2*s.BlockCacheBytes {
			t.Errorf("with %d MiB the sizes are %+v, with twice as much %+v", memory>>20, s, twice)
		}
	}
}
