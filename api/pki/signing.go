package pki

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"regexp"
)

// The PEM block types for keys (RFC 7468).
const (
	privateKeyBlock = "PRIVATE KEY"
	publicKeyBlock  = "PUBLIC KEY"
)

// NewSigningKey creates an Ed25519 key for signing backups. It returns the private key in PKCS #8 and the public key in
// PKIX, both in PEM, as "openssl genpkey -algorithm ed25519" and "openssl pkey -pubout" write them.
func NewSigningKey() (privatePEM, publicPEM []byte, err error) {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, nil, fmt.Errorf("generate a signing key: %w", err)
	}

	der, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		return nil, nil, fmt.Errorf("encode a signing key: %w", err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: privateKeyBlock, Bytes: der}), EncodePublicKey(public), nil
}

// ParseSigningKey returns the first private key in PEM text. It fails if there is none, or if that key is not an
// unencrypted Ed25519 key in PKCS #8.
func ParseSigningKey(text []byte) (ed25519.PrivateKey, error) {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == privateKeyBlock {
			return parsePrivateKey(block.Bytes)
		}
	}
	return nil, errors.New(`no PEM block "PRIVATE KEY": create a key with "openssl genpkey -algorithm ed25519"`)
}

// ParsePublicKeys returns the public keys of all PEM blocks in text, in order. For a private key, it returns the
// matching public key. Instead of PEM blocks, the text may contain keys in the form that PublicKeyLine returns. It
// fails if there is no key, or if a block is not an Ed25519 key.
func ParsePublicKeys(text []byte) ([]ed25519.PublicKey, error) {
	if block, _ := pem.Decode(text); block == nil {
		text = publicKeyLine.ReplaceAll(text, []byte("\n-----BEGIN PUBLIC KEY-----\n$0\n-----END PUBLIC KEY-----\n"))
	}

	var keys []ed25519.PublicKey
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		key, err := parsePublicKey(block)
		if err != nil {
			return nil, fmt.Errorf("PEM block %d: %w", len(keys)+1, err)
		}
		keys = append(keys, key)
	}

	if len(keys) == 0 {
		return nil, errors.New(`no PEM block "PUBLIC KEY"`)
	}
	return keys, nil
}

// EncodePublicKey encodes a public key as PKIX in PEM.
func EncodePublicKey(key ed25519.PublicKey) []byte {
	der, _ := x509.MarshalPKIXPublicKey(key) // cannot fail for this type of key
	return pem.EncodeToMemory(&pem.Block{Type: publicKeyBlock, Bytes: der})
}

// publicKeyLine matches a result of PublicKeyLine. The fixed prefix is the PKIX header of an Ed25519 key.
var publicKeyLine = regexp.MustCompile(`MCowBQYDK2VwAyEA[A-Za-z0-9+/]{43}=`)

// PublicKeyLine returns the base64 line between the BEGIN and END lines of EncodePublicKey. The custom resources store
// keys in this form.
func PublicKeyLine(key ed25519.PublicKey) string {
	der, _ := x509.MarshalPKIXPublicKey(key) // cannot fail for this type of key
	return base64.StdEncoding.EncodeToString(der)
}

func parsePrivateKey(der []byte) (ed25519.PrivateKey, error) {
	parsed, err := x509.ParsePKCS8PrivateKey(der)
	if err != nil {
		return nil, fmt.Errorf("parse the private key: %w", err)
	}

	key, ok := parsed.(ed25519.PrivateKey)
	if !ok {
		return nil, fmt.Errorf("the private key is of type %T, not Ed25519", parsed)
	}
	return key, nil
}

func parsePublicKey(block *pem.Block) (ed25519.PublicKey, error) {
	if block.Type == privateKeyBlock {
		private, err := parsePrivateKey(block.Bytes)
		if err != nil {
			return nil, err
		}
		return private.Public().(ed25519.PublicKey), nil
	}
	if block.Type != publicKeyBlock {
		return nil, fmt.Errorf("its type is %q, not %q", block.Type, publicKeyBlock)
	}

	parsed, err := x509.ParsePKIXPublicKey(block.Bytes)
	if err != nil {
		return nil, fmt.Errorf("parse the public key: %w", err)
	}

	key, ok := parsed.(ed25519.PublicKey)
	if !ok {
		return nil, fmt.Errorf("the public key is of type %T, not Ed25519", parsed)
	}
	return key, nil
}
