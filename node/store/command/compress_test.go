package command

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"
)

// TestRandomValuesAreNotCopied: an encrypted value costs no allocation. A value that only begins or ends like one is
// still compressed.
func TestRandomValuesAreNotCopied(t *testing.T) {
	for _, size := range []int{minCompressedBytes, 10_000, 500_000} {
		random := make([]byte, size)
		rand.NewChaCha8([32]byte{}).Read(random)
		if n := testing.AllocsPerRun(100, func() { CompressValue(random) }); n > 0 {
			t.Errorf("%d random bytes take %v allocations", size, n)
		}

		text := bytes.Repeat([]byte("text"), size/4)
		for _, value := range [][]byte{slices.Concat(random, text), slices.Concat(text, random)} {
			if got, ok := DecompressValue(nil, CompressValue(value), len(value)); !ok || !bytes.Equal(got, value) {
				t.Errorf("%d bytes that begin with %.4q are not compressed", len(value), value)
			}
		}
	}
}
