package nodetest

import "math/rand/v2"

// Incompressible returns size random lowercase letters, as a value that takes its full size in the log and in the
// store.
//
// Members compress large values with S2, a variant of Snappy (see node/store/command/compress.go). S2 only replaces
// repeated sequences, which random letters hardly contain. A compressor with entropy coding, such as the zstd that
// backups use, does shrink these values, to about 60% of their size.
func Incompressible(size int) []byte {
	value := make([]byte, size)
	for i := range value {
		value[i] = byte('a' + rand.IntN(26))
	}
	return value
}
