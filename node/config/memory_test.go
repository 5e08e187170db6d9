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
			want:  ProcessMemory{Memory: 200 << 20, GoLimit: 180 << 20, Source: "control group"},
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
	if err != nil || p != (ProcessMemory{Memory: 100 << 20, GoLimit: 100 << 20, Source: "GOMEMLIMIT"}) {
		t.Errorf("measured %+v, %v", p, err)
	}
}

// TestSizesFitTogether: all parts at their limits use at most 80 % of the memory.
func TestSizesFitTogether(t *testing.T) {
	for _, memory := range []int64{MinMemory, 128 << 20, 256 << 20, 512 << 20, 1 << 30, 4 << 30, 64 << 30} {
		s := SizesFor(memory)
		// Three stages of entries, and two followers, as in a cluster of three.
		maximum := s.RequestBytes + s.EventBytes + 4*int64(s.MemTableBytes) + s.BlockCacheBytes +
			96*int64(s.CachedKeys) +
			int64(s.TailBytes+s.RingBytes+3*s.PendingBytes+2*s.InflightBytes) +
			int64(s.Connections)*ConnectionBytes
		if maximum > memory/10*8 {
			t.Errorf("with %d MiB all parts together may take %d MiB", memory>>20, maximum>>20)
		}
	}
}

// TestSizesGrowWithMemory: with more memory no part gets smaller. Below MinMemory the sizes are constant.
func TestSizesGrowWithMemory(t *testing.T) {
	if SizesFor(0) != SizesFor(MinMemory) {
		t.Error("with less than MinMemory the sizes differ from those for MinMemory")
	}

	previous := SizesFor(MinMemory)
	for memory := int64(MinMemory); memory <= 16<<30; memory += memory / 3 {
		s := SizesFor(memory)
		if s.RequestBytes < previous.RequestBytes || s.EventBytes < previous.EventBytes ||
			s.MemTableBytes < previous.MemTableBytes || s.BlockCacheBytes < previous.BlockCacheBytes ||
			s.CachedKeys < previous.CachedKeys ||
			s.TailBytes < previous.TailBytes || s.RingBytes < previous.RingBytes ||
			s.PendingBytes < previous.PendingBytes || s.InflightBytes < previous.InflightBytes ||
			s.Connections < previous.Connections {
			t.Errorf("with %d MiB a part is smaller than with less memory: %+v, then %+v", memory>>20, previous, s)
		}
		previous = s
	}

	if s := SizesFor(MinMemory); s.Connections < 100 {
		t.Errorf("with the least memory %d clients may connect", s.Connections)
	}

	// Larger sizes do not make a member faster: these are the measured ones (hack/e2e/bench/findings.md).
	if s := SizesFor(64 << 30); s.MemTableBytes != 12<<20 || s.BlockCacheBytes != 64<<20 || s.RingBytes != 8<<20 {
		t.Errorf("with plenty of memory the sizes are %+v", s)
	}
}
