package format

import (
	"crypto/ed25519"
	"fmt"
	"os"
	"slices"

	"raftsman.dev/api/pki"
)

// Each signed message starts with the object type, so that a signature for one type is never valid for another type.
const (
	signedManifest = "raftsman manifest\n"
	signedDelta    = "raftsman delta\n"
)

// ReadSigningKey sets SigningKey from the PEM file at path, or clears it if path is "". It returns an error if the file
// cannot be read or contains no Ed25519 private key.
func (k *Keys) ReadSigningKey(path string) (err error) {
	k.SigningKey, err = readKeyFile(path, "the signing key", pki.ParseSigningKey)
	return err
}

// ReadPublicKeys sets PublicKeys from the PEM file at path, or clears it if path is "". It returns an error if the file
// cannot be read or contains no Ed25519 key.
func (k *Keys) ReadPublicKeys(path string) (err error) {
	k.PublicKeys, err = readKeyFile(path, "the public keys", pki.ParsePublicKeys)
	return err
}

func readKeyFile[T any](path, what string, parse func([]byte) (T, error)) (key T, err error) {
	if path == "" {
		return key, nil
	}

	text, err := os.ReadFile(path)
	if err != nil {
		return key, fmt.Errorf("read %s: %w", what, err)
	}
	key, err = parse(text)
	if err != nil {
		return key, fmt.Errorf("read %s in %s: %w", what, path, err)
	}
	return key, nil
}

// Verifies reports whether any key is configured for verifying signatures.
func (k Keys) Verifies() bool { return k.SigningKey != nil || len(k.PublicKeys) > 0 }

// PublicKey returns the public half of the signing key, or nil if there is no signing key.
func (k Keys) PublicKey() ed25519.PublicKey {
	if k.SigningKey == nil {
		return nil
	}
	return k.SigningKey.Public().(ed25519.PublicKey)
}

// sign returns the signature of content, or nil if there is no signing key.
func (k Keys) sign(kind string, content []byte) []byte {
	if k.SigningKey == nil {
		return nil
	}
	return ed25519.Sign(k.SigningKey, append([]byte(kind), content...))
}

// trusts reports whether the signature was made by one of the keys. If no keys are configured, it trusts everything.
func (k Keys) trusts(kind string, content, signature []byte) bool {
	if !k.Verifies() {
		return true
	}

	message := append([]byte(kind), content...)
	hasSigned := func(key ed25519.PublicKey) bool { return key != nil && ed25519.Verify(key, message, signature) }
	return hasSigned(k.PublicKey()) || slices.ContainsFunc(k.PublicKeys, hasSigned)
}
