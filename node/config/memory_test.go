package config

import (
	"runtime/debug"
	"testing"
)

// TestSelectLimit: the control group's limit takes precedence over the machine's memory.
func TestSelectLimit(t *testing.T) {
	const machine = 8000 << 20
	for name, test := range map[string]struct {
		group uint64
		want  ProcessMemory
	}{
		"control group": {
			group: 200 << 20,
			want:  ProcessMemory{Memory: 200 << 20, GoLimit: 164 << 20, Limited: true, Source: "control group"},
		},
		"neither": {want: ProcessMemory{Memory: 2000 << 20, GoLimit: 7200 << 20, Source: "a quarter of the machine"}},
		"group above the machine": {
			group: 2 * machine,
			want:  ProcessMemory{Memory: 2000 << 20, GoLimit: 7200 << 20, Source: "a quarter of the machine"},
		},
	} {
		if got := selectLimit(test.group, machine); got != test.want {
			t.Errorf("%s: got %+v, want %+v", name, got, test.want)
		}
	}
}

// TestMeasure: the limits of this machine can be read, whatever they are.
func TestMeasure(t *testing.T) {
	p, err := MeasureMemory()
	if err != nil {
		t.Fatal(err)
	}
	if p.Memory <= 0 || p.GoLimit <= 0 {
		t.Errorf("measured %+v: everything must be positive", p)
	}
}

// TestGOMEMLIMITComesFirst: with GOMEMLIMIT, no other limit is read.
func TestGOMEMLIMITComesFirst(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(100 << 20))
	p, err := MeasureMemory()
	if err != nil || p != (ProcessMemory{Memory: 100 << 20, GoLimit: 100 << 20, Limited: true, Source: "GOMEMLIMIT"}) {
		t.Errorf("measured %+v, %v", p, err)
	}
}

// TestSizesFitTogether: the program and all parts at their limits stay within Go's memory limit.
func TestSizesFitTogether(t *testing.T) {
	for memory := int64(MinMemory); memory <= 256<<30; memory += memory / 16 {
		s := SizesFor(memory)
		store := 4*int64(s.MemTableBytes) + s.BlockCacheBytes + int64(s.CachedKeys)*cachedKeyBytes
		// Three stages of entries, and two followers, as in a cluster of three.
		log := int64(3*s.PendingBytes + 2*s.InflightBytes)
		total := programBytes + s.ClientBytes + store + log + 2*int64(s.RecentBytes)

		if limit := selectLimit(uint64(memory), 1<<50).GoLimit; total > limit {
			t.Errorf("with %d MiB all parts together may take %d MiB, Go's limit is %d",
				memory>>20, total>>20, limit>>20)
		}
	}
}

// TestSizesGrowWithMemory: the request memory and the caches grow without a maximum. Below MinMemory the sizes are
// constant.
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
