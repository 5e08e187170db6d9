package kv

import (
	"encoding/binary"
	"testing"
)

// No decoder of a command or row allocates more than a fixed multiple of its input size. The factor is high because an
// operation of a few bytes is decoded into a large structure, and slices double as they grow.
func FuzzDecodersAllocate(f *testing.F) {
	c := sample()
	complete := c.AppendTo(nil)
	f.Add(complete)
	for at := range len(complete) {
		f.Add(binary.AppendUvarint(complete[:at:at], 1<<62))
		f.Add(binary.AppendUvarint(complete[:at:at], 1<<20))
	}

	w := window{incarnation: 3, floor: 65, bits: []uint64{2, 1 << 63}}
	f.Add(w.appendTo(nil))

	f.Fuzz(func(t *testing.T, b []byte) {
		least := uint64(1 << 62)
		for range 3 { // other goroutines may allocate at the same time
			least = min(least, allocated(func() { decodeAll(b) }))
		}
		if want := uint64(400*len(b) + 64<<10); least > want {
			t.Fatalf("decoding %d bytes allocated %d bytes, want at most %d", len(b), least, want)
		}
	})
}
