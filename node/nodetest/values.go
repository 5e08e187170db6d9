package nodetest

import "math/rand/v2"

// Incompressible returns size random letters. Such a value takes its full size in the log and in the store.
func Incompressible(size int) []byte {
	value := make([]byte, size)
	for i := range value {
		value[i] = byte('a' + rand.IntN(26))
	}
	return value
}
