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
	"slices"

	"raftsman.dev/api/textfile"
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

// ParseSigningKey returns the private key in PEM text. It fails if a block is damaged, or unless there is exactly one
// unencrypted private key in PKCS #8, which must be an Ed25519 key.
func ParseSigningKey(text []byte) (ed25519.PrivateKey, error) {
	blocks, err := decodePEM(text)
	if err != nil {
		return nil, err
	}

	blocks = slices.DeleteFunc(blocks, func(block *pem.Block) bool { return block.Type != privateKeyBlock })
	switch len(blocks) {
	case 0:
		return nil, errors.New(`no PEM block "PRIVATE KEY": create a key with "raftsman backup keygen"`)
	case 1:
		return parsePrivateKey(blocks[0].Bytes)
	}
	return nil, fmt.Errorf("found %d private keys: keep only the key that signs new backups", len(blocks))
}

// ParsePublicKeys returns the public keys of all PEM blocks in text, in order. For a private key, it returns the
// matching public key. The text may also contain keys in the form that PublicKeyLine returns, which follow in the
// result. It fails if there is no key, if a key is damaged, or if a block is not an Ed25519 key.
func ParsePublicKeys(text []byte) ([]ed25519.PublicKey, error) {
	blocks, err := decodePEM(text)
	if err != nil {
		return nil, err
	}

	var keys []ed25519.PublicKey
	for i, block := range blocks {
		key, err := parsePublicKey(block)
		if err != nil {
			return nil, fmt.Errorf("PEM block %d: %w", i+1, err)
		}
		keys = append(keys, key)
	}

	outsideBlocks := blockOrComment.ReplaceAll(textfile.Clean(text), nil)
	for _, line := range publicKeyLine.FindAllString(string(outsideBlocks), -1) {
		der, decodeErr := base64.StdEncoding.DecodeString(line)
		key, err := parsePublicKey(&pem.Block{Type: publicKeyBlock, Bytes: der})
		if decodeErr != nil || err != nil {
			return nil, fmt.Errorf("the public key %s is truncated or corrupt: copy it again", line)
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

// publicKeyLine matches a result of PublicKeyLine, even a truncated one. The fixed prefix is the PKIX header of an
// Ed25519 key.
var publicKeyLine = regexp.MustCompile(`MCowBQYDK2VwAyEA[A-Za-z0-9+/]*=?`)

// blockOrComment matches a PEM block, or a line that is commented out.
var blockOrComment = regexp.MustCompile(`(?s:-----BEGIN.*?-----END)|(?m:^#.*)`)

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
