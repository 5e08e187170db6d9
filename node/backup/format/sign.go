package format

import (
	"crypto/ed25519"
	"fmt"
	"os"
	"slices"

	"raftsman.dev/api/pki"
)

// What is signed begins with the kind of the object, so that no signature is valid for another kind.
const (
	signedManifest = "raftsman manifest\n"
	signedDelta    = "raftsman delta\n"
)

// ReadSigningKey sets SigningKey from a PEM file, unless path is "". It returns an error if the file cannot be read or
// has no private key of Ed25519.
func (k *Keys) ReadSigningKey(path string) (err error) {
	k.SigningKey, err = readKeyFile(path, "the signing key", pki.ParseSigningKey)
	return err
}

// ReadPublicKeys sets PublicKeys from a PEM file, unless path is "". It returns an error if the file cannot be read or
// has no key of Ed25519.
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

// Verifies reports whether there is a key with which signatures are verified.
func (k Keys) Verifies() bool { return k.SigningKey != nil || len(k.PublicKeys) > 0 }

// PublicKey returns the public half of the signing key; nil if there is none.
func (k Keys) PublicKey() ed25519.PublicKey {
	if k.SigningKey == nil {
		return nil
	}
	return k.SigningKey.Public().(ed25519.PublicKey)
}

// sign returns a signature; nil without a signing key.
func (k Keys) sign(kind string, content []byte) []byte {
	if k.SigningKey == nil {
		return nil
	}
	return ed25519.Sign(k.SigningKey, append([]byte(kind), content...))
}

// trusts reports whether an object may be used: one of the keys has signed it, or there are no keys.
func (k Keys) trusts(kind string, content, signature []byte) bool {
	if !k.Verifies() {
		return true
	}

	message := append([]byte(kind), content...)
	hasSigned := func(key ed25519.PublicKey) bool { return key != nil && ed25519.Verify(key, message, signature) }
	return hasSigned(k.PublicKey()) || slices.ContainsFunc(k.PublicKeys, hasSigned)
}
