package snapshot

import (
	"encoding/binary"
	"runtime"
	"testing"
)

// FuzzReaderAllocates checks that for arbitrary input the reader allocates at most a fixed multiple of the input size,
// plus one buffer.
func FuzzReaderAllocates(f *testing.F) {
	whole := sample(f)
	f.Add(whole)

	// Seed the corpus with streams that end in a huge length field: in each part of the header, and in the metadata.
	for _, at := range []int{8, 12, 16, len(whole) / 2} {
		f.Add(binary.LittleEndian.AppendUint32(whole[:at:at], 1<<32-1))
		f.Add(binary.LittleEndian.AppendUint64(whole[:at:at], MaxChunk))
	}

	f.Fuzz(func(t *testing.T, b []byte) {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, _, _ = readAll(b)
		runtime.ReadMemStats(&after)
		if n, limit := after.TotalAlloc-before.TotalAlloc, uint64(16*len(b)+8<<20); n > limit {
			t.Fatalf("reading a stream of %d bytes allocated %d bytes, want at most %d", len(b), n, limit)
		}
	})
}
