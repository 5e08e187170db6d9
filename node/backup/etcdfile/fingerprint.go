package etcdfile

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/fips140"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"hash"
)

// fingerprint proves that the second stream of a Scan has the pages of the first. A plain checksum would not: an
// attacker who controls the bucket could serve a signed backup first, and then a forged backup with the same checksum.
// SHA-256 would, but on processors without instructions for it, it takes longer than loading the keys.
//
// So each write is reduced to its GMAC, which is ten times as fast, and only those tags are hashed. The key is random,
// and neither the key nor a tag leaves the process. Two streams must be written in the same parts to be equal.
type fingerprint struct {
	mac    cipher.AEAD
	tags   hash.Hash
	writes uint64

	nonce [12]byte // scratch
	tag   [16]byte // scratch
}

// newFingerprintKey returns the key for fingerprints that are compared with each other. It is nil in Go's strict FIPS
// mode, which forbids this use of GCM: the fingerprint is then the SHA-256 of the stream.
func newFingerprintKey() (cipher.AEAD, error) {
	if fips140.Enforced() {
		return nil, nil
	}

	key := make([]byte, 16)
	rand.Read(key)

	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCM(block)
}

func newFingerprint(key cipher.AEAD) *fingerprint { return &fingerprint{mac: key, tags: sha256.New()} }

// Write implements io.Writer. It never fails.
func (f *fingerprint) Write(part []byte) (int, error) {
	if f.mac == nil {
		return f.tags.Write(part)
	}

	f.writes++
	binary.LittleEndian.PutUint64(f.nonce[:], f.writes)
	f.tags.Write(f.mac.Seal(f.tag[:0], f.nonce[:], nil, part))
	return len(part), nil
}

func (f *fingerprint) sum() []byte { return f.tags.Sum(nil) }
