package datadir

import (
	crand "crypto/rand"
	"encoding/binary"
)

// Random64 returns 64 bits from the operating system's random source.
func Random64() uint64 {
	var b [8]byte
	// Read never fails (crypto/rand): it ends the process instead.
	_, _ = crand.Read(b[:])
	return binary.LittleEndian.Uint64(b[:])
}

// RandomID draws an identity: 64 random bits that are not all zero, since 0 stands for none.
func RandomID() uint64 { return max(1, Random64()) }
