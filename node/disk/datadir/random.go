package datadir

import (
	crand "crypto/rand"
	"encoding/binary"
)

// Random64 returns 64 bits from the operating system's random source.
func Random64() uint64 {
	var b [8]byte
	// crypto/rand.Read never returns an error. It crashes the process instead.
	_, _ = crand.Read(b[:])
	return binary.LittleEndian.Uint64(b[:])
}

// RandomID returns a random 64-bit ID. It is never 0, because 0 means "no ID".
func RandomID() uint64 { return max(1, Random64()) }
